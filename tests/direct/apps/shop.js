// Counts a click for each session on standard input, while earlier clicks may still wait.
/* global client */

// SETTINGS

require('readline').createInterface({ input: process.stdin }).on('line', async (session) => {
  try {
    const clicks = Number(await client.get(session)) + 1;
    await client.set(session, String(clicks));
    console.log(`${session} ${clicks}`);
  } catch (error) {
    console.error(error);
    console.log(`${session} error`);
  }
});
