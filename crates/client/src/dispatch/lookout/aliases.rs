//! Finds the members that answer only at an address which the operator gave, such as a published port.
//!
//! An advertised address that has answered is never replaced, because a given one may be a load
//! balancer's. A wrong alias cannot cause a wrong reply: each request names its cluster and replica.

use std::collections::BTreeMap;

use super::Lookout;
use crate::dispatch::health::NodeHealth;
use crate::dispatch::nodes::{Contact, Node, Nodes};

impl Lookout {
    pub(super) fn update_aliases(&self, nodes: &Nodes) {
        let aliases = aliases_among(&nodes.all, &self.sought.lock().given);
        self.view.send_if_modified(|view| {
            for (name, at) in aliases.iter().filter(|it| view.aliases.get(it.0) != Some(it.1)) {
                tracing::info!("{name} does not answer at its advertised address: using {at}");
            }
            std::mem::replace(&mut view.aliases, aliases) != view.aliases
        });
    }

    /// The contacts whose replies can show that another cluster has replaced the known one.
    pub(super) fn witnesses(&self) -> Vec<Contact> {
        let (mut contacts, view) = (self.contacts(), self.view.borrow());
        contacts.retain(|(_, name)| name.as_ref().is_none_or(|it| !view.aliases.contains_key(it)));
        contacts
    }
}

fn aliases_among(nodes: &[Node], given: &[String]) -> BTreeMap<String, String> {
    let mut aliases = BTreeMap::new();
    for node in nodes.iter().filter(|it| it.contact.1.is_none() && given.contains(&it.contact.0)) {
        let Some(name) = &node.answerer else { continue };
        let mut advertised = nodes.iter().filter(|it| it.contact.1 == node.answerer);
        let is_needed = advertised.clone().any(|it| it.said.is_some())
            && advertised.all(|it| it.answerer != node.answerer);
        if is_needed && (node.health() != Some(NodeHealth::Silent) || !aliases.contains_key(name)) {
            aliases.insert(name.clone(), node.contact.0.clone());
        }
    }
    aliases
}
