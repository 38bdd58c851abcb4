//! The abilities that simulated hosts advertise when they stand for a released commit.

use mosaik_proto::{discovery::Abilities, internal::abilities};

pub(crate) const V0_1_0: Abilities = Abilities::NONE;

pub(crate) const V0_1_1: Abilities = V0_1_2.without(Abilities::LIFECYCLE.and(Abilities::GOSSIP));

/// Listed by name, so that later abilities are not part of it.
pub(crate) const V0_1_2: Abilities = Abilities::NOTES
    .and(Abilities::HEARTBEATS)
    .and(Abilities::CONFLICTS)
    .and(Abilities::STREAM_WORDS)
    .and(Abilities::CLOCKS)
    .and(Abilities::TICKETS)
    .and(Abilities::SHARED_STREAMS)
    .and(Abilities::CALL_STREAMS)
    .and(Abilities::LIFECYCLE)
    .and(Abilities::JOB_TRACKING)
    .and(Abilities::CALL_OPTIONS)
    .and(Abilities::WINDOWS)
    .and(Abilities::EVENTUAL)
    .and(Abilities::GOSSIP);

/// Without the abilities that a driver adds, which simulated hosts lack.
pub(crate) const V0_1_3: Abilities = V0_1_2
    .and(Abilities::HEALTH)
    .and(Abilities::STREAM_ENDS)
    .and(Abilities::EVENTUAL_RESUME)
    .and(Abilities::CALL_DENIALS)
    .and(Abilities::COMPACTION)
    .and(Abilities::QUEUES);

pub(crate) const V0_1_4: Abilities =
    V0_1_3.and(Abilities::ID_FLOOR).and(Abilities::SESSIONS).and(abilities::TRIALS);

pub(crate) const V0_1_5: Abilities = V0_1_4
    .and(abilities::MEMBER_DETAILS)
    .and(abilities::STREAM_EXCLUSION)
    .and(abilities::MEMORY_ROOM);

pub(crate) const V0_1_6: Abilities = V0_1_5
    .and(abilities::STREAM_STARTS)
    .and(abilities::DELETED_LOCKS)
    .and(abilities::COMMAND_DEADLINES)
    .and(abilities::DELEGATES)
    .and(abilities::EVENTUAL_BACKLOG)
    .and(abilities::GROUP_INTAKE);
