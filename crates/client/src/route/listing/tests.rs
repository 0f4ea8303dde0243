use engine::{Holder, UnixMillis};
use futures_util::TryStreamExt;
use transport::timing::Timing;

use super::*;
use crate::route::router::Routes;
use crate::route::testing::{Pages, Scripted};

/// A map of the clusters 1 and 2, and its successor in which 2 gives its keys to 1.
fn maps() -> [KeyMap; 2] {
    let holder = |id| Holder { id, peers: Vec::new(), leaves: false };
    let calm = KeyMap::new(7, vec![holder(1), holder(2)]);
    let mut moving = calm.successor();
    moving.plan_shares(|id| u64::from(id != 2));
    [calm, moving]
}

/// A page that is told from others by its `number`.
fn page(number: u64, map: &KeyMap) -> Result<Page, Unavailable> {
    Ok(Page { at: UnixMillis(number), map: Some(Arc::new(map.clone())), ..Page::default() })
}

fn routes(map: &KeyMap, scripts: [Vec<Pages>; 2]) -> Routes {
    let targets = scripts.map(|script| Scripted::target(&[], script)).into();
    let places = Arc::new(map.clone());
    Routes { map: Some(Arc::clone(&places)), places, targets, links: Vec::new(), is_calm: false }
}

fn router(routes: Routes) -> Arc<Router> {
    let router = Router::new(None, Vec::new(), Arc::default(), Timing::default().budget);
    router.set_routes(routes);
    router
}

async fn numbers(listing: Listing) -> Result<Vec<u64>, Unavailable> {
    listing.map_ok(|page| page.at.0).try_collect().await
}

#[tokio::test(start_paused = true)]
async fn the_receiver_is_listed_last_and_with_all_that_it_was_given() {
    let [_, moving] = maps();
    let later = moving.successor();
    let giver = vec![vec![page(1, &moving), page(2, &later)]];
    let receiver = vec![vec![page(0, &moving)], vec![page(3, &later)]];
    let listing = router(routes(&moving, [receiver, giver])).list(Scope::Items(Lanes::ALL));
    assert_eq!(numbers(listing).await, Ok(vec![1, 2, 3]));
}

#[tokio::test(start_paused = true)]
async fn a_move_that_begins_meanwhile_starts_the_listing_over() {
    let [calm, moving] = maps();
    let router = router(routes(&calm, [vec![vec![page(1, &calm)]], vec![vec![page(0, &moving)]]]));
    let listing = router.list(Scope::Items(Lanes::ALL));
    let scripts = [vec![vec![page(3, &moving)]], vec![vec![page(2, &moving)]]];
    router.set_routes(routes(&moving, scripts));
    assert_eq!(numbers(listing).await, Ok(vec![1, 2, 3]));
}

#[tokio::test(start_paused = true)]
async fn a_broken_listing_is_repeated_and_an_absent_cluster_is_an_error() {
    let ([calm, _], broken) = (maps(), Err(Unavailable::Timeout));
    let first = vec![vec![page(1, &calm), broken.clone()], vec![page(2, &calm)]];
    let whole = routes(&calm, [first.clone(), vec![vec![page(3, &calm)]]]);
    assert_eq!(numbers(router(whole).list(Scope::Items(Lanes::ALL))).await, Ok(vec![1, 2, 3]));
    let partial = routes(&calm, [first, vec![vec![broken]]]);
    assert_eq!(
        numbers(router(partial).list(Scope::Items(Lanes::ALL))).await,
        Err(Unavailable::Timeout)
    );
}
