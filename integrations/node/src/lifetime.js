"use strict";

const SLACK_MAX_S = 60;
/** memcached takes a larger exptime for a date. */
const RELATIVE_MAX_S = 30 * 86400;
const DATE_MAX = 0x7fffffff;

/**
 * An item outlasts its session's lifetime by this slack, so that few pages need to refresh it.
 *
 * @param {number} lifetimeMs
 */
function slackMs(lifetimeMs) {
  return lifetimeMs > 0 ? Math.min(Math.ceil(lifetimeMs / 20_000), SLACK_MAX_S) * 1000 : 0;
}

/** @param {number} ttlMs */
function exptime(ttlMs) {
  const ttlS = Math.ceil(ttlMs / 1000);
  if (ttlS <= 0) return -1;
  return ttlS <= RELATIVE_MAX_S ? ttlS : Math.min(Math.ceil(Date.now() / 1000) + ttlS, DATE_MAX);
}

exports.exptime = exptime;
exports.slackMs = slackMs;
