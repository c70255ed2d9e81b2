//! The encoding of cluster requests. The tags below are the format: add new ones, and never change one.
//! The request tags 26 and 31 are reserved.

use super::wire::{wire_enum, wire_protobuf, wire_struct};
use crate::cluster::*;
use crate::disks::{DiskReport, DiskSpeed, SlowNode, Slowness};
use crate::forward::{ForwardRequest, ForwardResponse};
use crate::load::{ClusterLoads, NodeShare, NodeUsage, RangeLoad, Work, WorkReport};
use crate::retention::{Hold, Jumps, Retention, RetentionRequest, StepRequest, StepStatus};

wire_enum!(ClusterRequest {
    1 => Timestamps { count },
    2 => AnnounceCatalogChange { txn },
    3 => AllocateIds { kind, count },
    4 => Join(request),
    5 => Heartbeat(status),
    131 => DeltaHeartbeat { status, members, usage },
    132 => RelayTimestamps { count },
    133 => TimestampsFor { count, nodes },
    6 => Locate { key },
    7 => ClusterState,
    8 => WaitsFor { edges },
    9 => CreateReplica { range, replica },
    10 => Hello { cluster, protocol, address },
    11 => StandingWaits { edges },
    12 => BreakWait { edge, cycle },
    120 => Generation { own },
    40 => BypassQueue { edge, cycle },
    13 => Waits,
    14 => Sessions { question },
    15 => MayHoldLocks { txn },
    41 => ImplicitLocks { txn, keys },
    16 => SetNodeMode { node, mode },
    17 => Move { range, manual_move },
    18 => NodeModes,
    19 => PlacementLog,
    20 => RefuseSessions,
    21 => Damaged { replicas },
    22 => Locality { node, locality },
    23 => Violations,
    24 => Disk { node, free_bytes },
    80 => DiskReport(report),
    25 => PassOn { from, to, request },
    70 => Work { reports },
    71 => ListLoads,
    27 => LackingVoters,
    28 => Protect { owner, at, ttl },
    29 => Unprotect { owner },
    30 => Protections,
    50 => Retention(request),
    51 => CollectionStep(request),
    32 => Traffic { after_ms },
    33 => RemovedReplicas { replicas },
    34 => WallClock,
    130 => HandOverOracle { term },
    35 => LaggingVoters,
    36 => AcceptSessions,
    60 => Forward(request),
    90 => CloseRanges { at, ranges },
});
wire_enum!(ClusterReply {
    1 => Timestamps(reply),
    2 => Done,
    3 => Ids { first },
    4 => Joined { cluster, node, nodes },
    5 => Heartbeat { nodes, sessions_over, gc_threshold, version },
    6 => Located { descriptor, leader },
    7 => ClusterState(cluster_state),
    8 => Hello { cluster, node, protocol, nodes },
    9 => Waits { edges },
    10 => WaitBroken { stood },
    120 => Generations { nodes },
    11 => Sessions { answer },
    12 => MayHoldLocks { may },
    30 => ImplicitLocks { keys },
    13 => NodeModes { modes },
    14 => PlacementLog { lines },
    15 => SessionsRefused { open },
    16 => Localities { nodes },
    17 => Violations { ranges },
    18 => LowDisks { nodes },
    80 => Disks { low, slow },
    19 => PassedOn { response },
    20 => LackingVoters { ranges },
    21 => Protections { protections },
    50 => Retention(retention),
    51 => CollectionStep(status),
    70 => Share(share),
    71 => Loads(loads),
    22 => Traffic { samples },
    23 => WallClock { unix_ms },
    130 => OracleHandedOver { next },
    90 => RangesClosed { ranges, oldest_writer },
    24 => LaggingVoters { voters },
    60 => Forwarded(response),
});

wire_struct!(TimestampReply { first, count, catalog, unsettled });
wire_enum!(IdKind {
    1 => Node,
    2 => Range,
    3 => Replica,
    4 => Storage,
    5 => Oid,
});
wire_struct!(JoinRequest { token, rpc_address, sql_address, http_address, versions });
wire_struct!(Protection { owner, at, expires });
wire_protobuf!(ForwardRequest, ForwardResponse);
wire_protobuf!(Hold, Jumps, Retention, RetentionRequest, StepRequest, StepStatus);
wire_struct!(Work { leader, follower, gateways, timestamps });
wire_struct!(WorkReport { range, span_version, during, work, anchors, ascending });
wire_struct!(NodeShare { load, mean, nodes });
wire_struct!(NodeUsage { processor, is_saturated });
wire_struct!(ClusterLoads { nodes, ranges });
wire_struct!(RangeLoad { range, load, ascending });
wire_struct!(Versions { min, max });
wire_struct!(NodeInfo { node, rpc_address, sql_address, http_address, silent_ms, live });
wire_struct!(NodeStatus { node, info, replicas, life, oldest_read, versions });
wire_struct!(ReplicaStatus { descriptor, replica, is_leader, term, applied, size_bytes, keys, caught_up });
wire_struct!(DiskReport { node, free_bytes, speed, slow });
wire_struct!(DiskSpeed { sync, stall, is_idle });
wire_struct!(SlowNode { node, slowness, remaining });
wire_enum!(Slowness {
    1 => Syncs { took },
    2 => WriteStall,
});
wire_struct!(ClusterState { nodes, ranges });
wire_struct!(RangeSummary { descriptor, leader, size_bytes, keys });
wire_struct!(WaitEdge { waiter, holder, range, wait, wanted });
wire_enum!(NodeMode {
    1 => Active,
    2 => Draining { life },
    3 => Decommissioning,
});
wire_enum!(ManualMove {
    1 => Leader { on },
    2 => Replica { from, to },
    3 => Beside { other },
});
wire_struct!(NodeModeStatus { node, mode, sessions, why_it_stays });
wire_struct!(PlacementLine { wall_ms, node, range, action, why, failure });
wire_struct!(TrafficSample { start_ms, end_ms, statements, errors, latency, sessions, segments, hot_keys });
