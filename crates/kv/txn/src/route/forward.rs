//! Routes a forwarded statement. Unlike other requests, it is sent only once.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use keyspace::{Key, NodeId};
use rpc::cluster::{ClusterReply, ClusterRequest};
use rpc::forward::{ForwardRequest, ForwardResponse};
use rpc::leader::{Backoff, await_response};
use rpc::{Request, Response};

use super::{Route, Router};

impl Router {
    pub fn has_peers(&self) -> bool {
        self.has_peers.load(Ordering::Relaxed)
    }

    pub fn cached_leader(&self, key: &[u8]) -> Option<NodeId> {
        self.cached(key)?.leader()
    }

    pub fn leader_of(&self, route: &Route) -> Option<NodeId> {
        route.leader().or_else(|| self.directory.leader_here(route.descriptor.id))
    }

    /// Like [`Router::cached_leader`], but the local replica's knowledge takes precedence.
    fn likely_leader(&self, key: &[u8]) -> Option<NodeId> {
        let route = self.cached(key)?;
        self.directory.leader_here(route.descriptor.id).or_else(|| route.leader())
    }

    /// The requests between nodes that are saved if `proxy` sends one about `key` in place of this node: 1, 0 or -1.
    pub fn saved_by(&self, proxy: NodeId, key: &[u8]) -> i32 {
        self.likely_leader(key).map_or(0, |leader| i32::from(leader == proxy) - i32::from(leader == self.node))
    }

    /// The leader, if it is another node and nothing suggests that it has moved or failed.
    pub fn remote_leader(&self, route: &Route) -> Option<NodeId> {
        let leader = route.leader().filter(|leader| *leader != self.node)?;
        let is_confirmed = !self.follows(route) || self.directory.leader_here(route.descriptor.id) == Some(leader);
        (is_confirmed && self.network.is_connected(leader)).then_some(leader)
    }

    /// The cached route of `key` with its [`Router::remote_leader`].
    pub fn route_to_remote_leader(&self, key: &[u8]) -> Option<(NodeId, Arc<Route>)> {
        let route = self.cached(key)?;
        Some((self.remote_leader(&route)?, route))
    }

    /// Brings the cached route of `key` up to date if it names no other node as the leader. Returns true if it then does.
    pub async fn find_remote_leader(&self, key: &Key) -> bool {
        let is_known = || self.route_to_remote_leader(key).is_some();
        if !is_known() {
            self.cached(key).inspect(|route| self.forget(route));
            let _found_again_by_the_general_path = self.route(key, &mut Backoff::new()).await;
        }
        is_known()
    }

    /// A lost response has the status `Unknown`.
    pub async fn forward(&self, route: &Route, to: NodeId, request: ForwardRequest) -> ForwardResponse {
        let call = self.network.call(to, Request::Cluster(ClusterRequest::Forward(request)));
        let other_leader = || self.directory.leader_here(route.descriptor.id).filter(|leader| *leader != to);
        let (began, timeout) = (self.env.now(), self.env.knobs().rpc_timeout.max(self.forward_window.get()));
        let response = match await_response(&self.env, &*self.network, to, call, timeout, other_leader).await {
            Ok(Ok(Response::Cluster(Ok(ClusterReply::Forwarded(response))))) => {
                self.forward_window.note_response(self.env.now().since(began));
                response
            }
            _ => ForwardResponse::default(),
        };
        if response.leader != to.0 {
            // The next request finds the leader, and learns of a split on its way.
            route.set_leader(None);
        }
        response
    }
}
