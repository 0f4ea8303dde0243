//! The host names under which browsers may ask the admin port.
//!
//! The check defends against DNS rebinding: another site can point its own name at this node, and
//! browsers then let that site read the replies. The `Host` header reveals the foreign name.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::Response;

use super::failed;

/// Refuses requests for foreign host names. HTTP/1.0 is exempt, because the commands of this
/// program use it and browsers do not.
pub(super) async fn refuse_others(
    State(hosts): State<Arc<[String]>>,
    request: Request,
    next: Next,
) -> Response {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    if request.version() == Version::HTTP_10 || host.is_some_and(|host| is_own_name(host, &hosts)) {
        return next.run(request).await;
    }
    failed(
        StatusCode::FORBIDDEN,
        "unknown host name: ask for the IP address or a name of this node, or add the name to \
         --admin-allowed-hosts",
    )
}

/// Whether no other site can own `host`: an IP address, a name without a dot, or one of `hosts`.
fn is_own_name(host: &str, hosts: &[String]) -> bool {
    let host = match host.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => host,
    };
    let is = |own: &String| match own.strip_prefix('.') {
        Some(_) => format!(".{host}").to_ascii_lowercase().ends_with(&own.to_ascii_lowercase()),
        None => own.eq_ignore_ascii_case(host),
    };
    host.starts_with('[')
        || host.parse::<IpAddr>().is_ok()
        || !host.contains('.')
        || hosts.iter().any(is)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_site_has_another_name() {
        let hosts = ["n1.example".to_owned(), ".Cache.example".to_owned()];
        for own in [
            "127.0.0.1:31211",
            "[::1]:31211",
            "localhost:31211",
            "n1",
            "N1.example:80",
            "n1.example",
            "n1.cache.example:31211",
            "a.b.cache.EXAMPLE",
            "cache.example",
        ] {
            assert!(is_own_name(own, &hosts), "case: {own}");
        }
        for other in [
            "evil.example:31211",
            "127.0.0.1.evil.example",
            "n1.example.evil.example:1",
            "n2.n1.example",
            "evilcache.example",
            "cache.example.evil.example",
        ] {
            assert!(!is_own_name(other, &hosts), "case: {other}");
        }
    }
}
