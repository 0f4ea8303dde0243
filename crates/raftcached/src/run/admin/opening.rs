//! `POST /v1/members/open`: other machines may join a node that was started alone, while its
//! clients go on.
//!
//! The node reads its options again and applies those that concern peers. These options must be in
//! the file of `--config`, so that the node also finds its cluster after a restart.

use anyhow::Context as _;

use super::state::Admin;
use crate::run::addresses::{advertised_peer, main_address, own_addresses};
use crate::run::setup::{load_peer_tls, peer_addresses};

/// Opens the node to peers, and returns lines with the result and the operator's next step.
///
/// # Errors
///
/// If the options are invalid, or the node cannot be opened to peers. The node then stays alone.
pub(crate) async fn open(admin: Admin) -> anyhow::Result<Vec<String>> {
    let name = admin.name.clone();
    let read_config = admin.read_config.context("this process is not a node")?;
    let read = tokio::task::spawn_blocking(move || {
        let config = read_config().with_context(|| format!("the options of {name}"))?;
        anyhow::ensure!(config.name == name, "this node is called {name}: set name = \"{name}\"");
        anyhow::ensure!(
            !config.join.is_empty(),
            "the options have no `join`: add join and secret-file, or certificates and peer-listen, to the file of \
             --config. A node that was started without such a file stays alone; raftcached import \
             copies its items to a cluster"
        );
        let tls = load_peer_tls(&config, Some(&name))?;
        let all = peer_addresses(&config, own_addresses(&config.listen.peer.address)?)?;
        let main = main_address(&all, &config.join).context("the host name has no address")?;
        anyhow::Ok((advertised_peer(&config, main, &all).to_string(), main, all, tls))
    });
    let (peer, address, all, tls) = read.await??;
    admin.role.open_to_peers(all, tls.clone(), peer.clone()).await?;
    admin.certificates.set_peers(tls);
    tracing::info!("other nodes may join this one at {peer}");
    let next = if address.ip().is_loopback() {
        format!(
            "only this machine reaches {address}: for others, set peer-listen, and open the node again"
        )
    } else {
        format!("next, start two more nodes with --join {peer}: each receives all items")
    };
    let name = &admin.name;
    Ok(vec![
        format!("{name} listens for other nodes on {address}, and they reach it at {peer}"),
        next,
    ])
}
