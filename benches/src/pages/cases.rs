//! The cases of the part `pages`.

use super::crowd::Crowd;
use super::page::{Page, Protocol};
use super::program::Program;
use super::stores::{Durability, Way};
use crate::options::Options;

/// Loads that take turns, on each store that suits them.
pub(super) struct Case {
    pub(super) name: String,
    pub(super) loads: Vec<Load>,
}

pub(super) struct Load {
    pub(super) title: String,
    pub(super) crowd: Crowd,
    /// The application that sends its own commands in place of those of the crowd's page.
    pub(super) program: Option<Program>,
    /// Other users of the same agent.
    pub(super) neighbours: Option<Crowd>,
}

/// The cases that `--case` selects, and whose applications can be installed.
pub(super) fn selected(options: &Options, durability: Durability) -> Vec<Case> {
    let own = |page| Crowd::working(page, options.rate, None);
    let shared = |page, count| Crowd::working(page, options.shared_rate, Some(count));
    let mut cases = Vec::new();
    let mut add = |name: &str, loads: Vec<Load>| {
        let name = format!("{}-{}", durability.name(), name.to_lowercase());
        let mut programs = loads.iter().filter_map(|load| load.program);
        if options.selects(&name) && programs.all(Program::install) {
            cases.push(Case { name, loads });
        }
    };
    for page in Page::ALL.into_iter().filter(|it| durability != Durability::Os || *it == Page::PHP)
    {
        add(page.name, vec![Load::new(page.name, own(page), None)]);
    }
    if durability != Durability::Os {
        let title = "Our packages, unchanged session";
        add("packages", vec![Load::new(title, own(Page::PACKAGES), None)]);
        let real = |title, page, program| Load::new(title, own(page), Some(program));
        let handler = real("PHP-FPM, our handler", Page::PHP, Program::HANDLER);
        let extension = real("PHP-FPM, php-memcached", Page::PHP, Program::EXTENSION);
        add("handler", vec![handler, extension]);
        add("manager", vec![real("Tomcat, our manager", Page::RAILS, Program::MANAGER)]);
        add("shared", vec![Load::new("Rails", shared(Page::RAILS, 1), None)]);
    }
    if durability == Durability::Fsync {
        let (ioredis, lettuce) = (Some(Program::IOREDIS), Some(Program::LETTUCE));
        for (name, program) in [("Express", None), ("ioredis", ioredis), ("Lettuce", lettuce)] {
            add(
                name,
                [1, 100].map(|it| Load::new(name, shared(Page::EXPRESS, it), program)).into(),
            );
        }
        let (php, express) = (own(Page::PHP), shared(Page::EXPRESS, 50));
        let mixed = [("PHP beside Express", php, express), ("Express beside PHP", express, php)];
        let beside = |(title, crowd, others)| Load {
            neighbours: Some(Crowd { seed: u64::MAX, ..others }),
            ..Load::new(title, crowd, None)
        };
        add("mixed", mixed.map(beside).into());
    }
    cases
}

impl Load {
    fn new(name: &str, crowd: Crowd, program: Option<Program>) -> Self {
        let title = match crowd.shared {
            None => name.to_owned(),
            Some(1) => format!("{name}, one connection"),
            Some(count) => format!("{name}, {count} connections"),
        };
        Self { title, crowd, program, neighbours: None }
    }

    pub(super) fn suits(&self, way: &Way) -> bool {
        let Crowd { page, shared, .. } = self.crowd;
        let needs_text = self.program.is_some() && !page.needs_redis;
        let is_shared = shared.is_some() || self.neighbours.is_some();
        way.ports_for(page).any(|port| {
            // Applications do not share a connection that `WAIT` blocks.
            let blocks = is_shared && matches!(port.protocol, Protocol::Wait(_));
            !blocks && (!needs_text || port.protocol == Protocol::Text)
        })
    }
}
