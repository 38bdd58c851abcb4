//! Routes the node's events to its cores, and each core's outputs to the host or to other cores.
//!
//! | from | to | what |
//! |---|---|---|
//! | outside | one core | transport events to links, requests to their core, timeouts to all |
//! | links | all | a connection was admitted or ended |
//! | links | reach | dials, and its frames |
//! | links | the channel's owner | channel up, data, drained, down (`channels.rs`) |
//! | links | discovery, groups | a needed peer refuses this node |
//! | reach | links | the outcome of a dial, connections that replace others |
//! | discovery | all | a peer's visible record changed |
//! | all | links | want a peer, open a channel, write, close |
//! | streams | functions | measure the round-trip time to a peer |
//! | functions | links | the round-trip time that a probe measured |
//! | discovery | links | which connections failure detection depends on |
//! | discovery | groups, eventual, links | the search and the seeds allow a bootstrap, or do not |
//! | eventual | groups | every collection has closed: the groups may be left |
//! | groups | discovery, links | a recovery needs a fresh search |
//! | groups | discovery | every group has been left: the leave message may be sent |

use alloc::{collections::VecDeque, vec::Vec};
use core::net::SocketAddr;

use bytes::Bytes;

use self::Routed::{Discovery, Eventual, Functions, Groups, Links, Reach, Streams};
use super::{Action, Event, Output, channels::Channels};
use crate::{
    core::{CoreId, Outbox},
    discovery::{self, SearchEvent, SearchStatus, Tombstone},
    eventual, functions,
    groups::{self, NodeInput, NodeOutput, SearchInput},
    ids::{ChannelId, LinkId, PeerId},
    links, reach, streams,
    support::channels::ChannelEvent,
    time::Instant,
    wire::{CloseCode, Frame},
};

/// An input that is addressed to one of the node's cores.
#[derive(Debug)]
pub(super) enum Routed {
    Links(links::Input),
    Reach(reach::Input),
    Discovery(discovery::Input),
    Streams(streams::Input),
    Functions(functions::Input),
    Groups(groups::CoreInput),
    Eventual(eventual::Event),
    /// The node has stopped. This is queued after all other inputs.
    Stopped,
}

/// The inputs that wait for a core, and what decides where they go.
#[derive(Debug, Default)]
pub(super) struct Router {
    pub(super) queue: VecDeque<Routed>,
    /// Inputs that sum up a step, and so wait until `queue` is empty.
    pub(super) deferred: VecDeque<Routed>,
    pub(super) channels: Channels,
    /// The status of the search that the other cores know.
    search: SearchStatus,
    /// The leave message, which is sent once the node has left every group.
    leave_message: Option<Tombstone>,
}

impl Router {
    /// Routes an event from the host. If `steered`, dials go through the NAT traversal core.
    #[inline]
    pub(super) fn on_event(&mut self, event: Event, steered: bool) {
        use {discovery::Input as D, links::Input as L, streams::Input as S};
        let input = match event {
            Event::Timeout => return self.on_timeout(),
            Event::LinkUp { link, peer, side, rtt, binding } => {
                Links(L::LinkUp { link, peer, side, rtt, binding })
            }
            Event::LinkDown { link, reason } => {
                self.queue.push_back(Reach(reach::Input::Closed(link)));
                Links(L::LinkDown { link, reason })
            }
            Event::Reach(request) => Reach(reach::Input::Request(request)),
            Event::LinkRtt { link, rtt } => Links(L::LinkRtt { link, rtt }),
            Event::LinkMinRtt { link, rtt } => Links(L::MinRtt { link, rtt }),
            Event::Lag(lag) => Links(L::Lag(lag)),
            Event::LinkSilent { link, silent } => {
                self.queue.extend((!silent).then_some(Functions(functions::Input::Packet(link))));
                Discovery(D::Silent(link, silent))
            }
            Event::DialFailed { peer, reason } if steered => {
                Reach(reach::Input::DialFailed(peer, reason))
            }
            Event::DialFailed { peer, reason } => Links(L::DialFailed { peer, reason }),
            Event::ChannelUp { link, channel } => Links(L::ChannelUp { link, channel }),
            Event::Data { channel, chunk } => Links(L::Data { channel, chunk }),
            Event::Drained { channel, bytes } => Links(L::Drained { channel, bytes }),
            Event::ChannelDown { channel, reason } => Links(L::ChannelDown { channel, reason }),
            Event::LocalEntry(entry) => return self.on_local_entry(entry),
            Event::Admission(policy) => return self.on_policy(policy),
            Event::Limits(limits) => Links(L::Limits(limits)),
            Event::Found(peers) => Discovery(D::Found(peers)),
            Event::Zones(ours) => Discovery(D::Zones(ours)),
            Event::Suspended(time) => Discovery(D::Suspended(time)),
            Event::Discovery { request, command } => Discovery(D::Command { request, command }),
            Event::Cancel(request) => Discovery(D::Cancel(request)),
            Event::Search(event) => Discovery(D::Search(event)),
            Event::OpenProducer { producer, config } => {
                Streams(S::OpenProducer { producer, config })
            }
            Event::CloseProducer(producer) => Streams(S::CloseProducer(producer)),
            Event::OpenConsumer { consumer, config } => {
                Streams(S::OpenConsumer { consumer, config })
            }
            Event::CloseConsumer(consumer) => Streams(S::CloseConsumer(consumer)),
            Event::Offer { producer, items, payload, data } => {
                Streams(S::Offer { producer, items, payload, data })
            }
            Event::Consumed { consumer, subscription, items, bytes } => {
                Streams(S::Consumed { consumer, subscription, items, bytes })
            }
            Event::Streams(request) => Streams(S::Request(request)),
            Event::Functions(request) => Functions(functions::Input::Request(request)),
            Event::Group { group, input } => {
                self.start_search_if(matches!(input, groups::Input::Join(_)));
                Groups(groups::CoreInput::Input { group, input })
            }
            Event::Groups(input) => self.on_groups_input(input),
            Event::Eventual { collection, input } => {
                self.start_search_if(matches!(input, eventual::Input::Open(_)));
                Eventual(eventual::Event::Input(collection, input))
            }
            Event::Shutdown(tombstone) => return self.on_shutdown(tombstone),
        };
        self.queue.push_back(input);
    }

    fn on_groups_input(&mut self, input: NodeInput) -> Routed {
        if let NodeInput::LeaveWithin(time) = input {
            let request = streams::Request::LeaveWithin(time);
            self.queue.push_back(Streams(streams::Input::Request(request)));
        }
        Groups(input.into())
    }

    fn on_policy(&mut self, policy: links::Policy) {
        self.queue.push_back(Links(links::Input::Policy(policy)));
        self.queue.push_back(Discovery(discovery::Input::Search(SearchEvent::PolicyChanged)));
    }

    fn on_local_entry(&mut self, entry: discovery::SignedPeerEntry) {
        let me = entry.id();
        self.queue.push_back(Links(links::Input::Local(entry.clone())));
        self.queue.push_back(Discovery(discovery::Input::Local(entry)));
        self.queue.push_back(Functions(functions::Input::PeerChanged(me)));
        self.queue.push_back(Streams(streams::Input::PeerChanged(me)));
        self.queue.push_back(Groups(groups::CoreInput::PeerChanged(me)));
    }

    /// Starts the peer search before a group or collection opens, so that it knows what to wait for.
    fn start_search_if(&mut self, opens: bool) {
        if opens {
            self.queue.push_back(Discovery(discovery::Input::Search(SearchEvent::Start)));
            self.queue.push_back(Discovery(discovery::Input::ReviewSearch));
        }
    }

    fn on_timeout(&mut self) {
        self.queue.push_back(Links(links::Input::Timeout));
        self.queue.push_back(Reach(reach::Input::Timeout));
        self.queue.push_back(Discovery(discovery::Input::Timeout));
        self.queue.push_back(Streams(streams::Input::Timeout));
        self.queue.push_back(Functions(functions::Input::Timeout));
        self.queue.push_back(Groups(groups::CoreInput::Timeout));
        self.queue.push_back(Eventual(eventual::Event::Timeout));
    }

    /// Shuts the cores down in order: streams close their channels, eventual collections hand over
    /// their content, and groups transfer leadership before discovery sends the leave message.
    fn on_shutdown(&mut self, tombstone: Tombstone) {
        self.leave_message = Some(tombstone);
        self.queue.push_back(Reach(reach::Input::Shutdown));
        self.queue.push_back(Functions(functions::Input::Shutdown));
        self.queue.push_back(Streams(streams::Input::Shutdown));
        self.queue.push_back(Eventual(eventual::Event::Shutdown));
    }

    // --- outputs of the cores ----------------------------------------------------------------

    #[inline]
    pub(super) fn on_links(
        &mut self,
        output: links::Output,
        steered: bool,
        now: Instant,
        out: &mut Outbox<Output>,
    ) {
        use {discovery::Input as D, links::Output as L};
        let input = match output {
            L::Dial { peer, addrs } if steered => Reach(reach::Input::Dial(peer, addrs)),
            L::Dial { peer, addrs } => return self.dial(peer, addrs, out),
            L::OpenChannel { link, channel, protocol } => {
                return out.push(Action::OpenChannel { link, channel, protocol }.into());
            }
            L::Write { channel, head, body } => {
                return out.push(Action::Write { channel, head, body }.into());
            }
            L::CloseChannel { channel, code } => {
                return out.push(Action::CloseChannel { channel, code }.into());
            }
            L::CloseLink { link, code } => {
                out.push(Action::CloseLink { link, code }.into());
                Reach(reach::Input::Closed(link))
            }
            L::Path { peer, rtt } => return out.push(Action::Path { peer, rtt }.into()),
            L::Count(counter) => return out.push(Action::CountLinks(counter).into()),
            L::KeepAlive(link, mode) => return out.push(Output::KeepAlive { link, mode }),
            L::RefusalsChanged => {
                self.deferred.push_back(Groups(SearchInput::Refusals.into()));
                Discovery(D::Search(SearchEvent::Refusals))
            }
            L::Connected { peer, link, side, entry, binding } => {
                self.queue.push_back(Reach(reach::Input::Connected(link, entry.entry().clone())));
                self.queue.push_back(Discovery(D::Connected { peer, link, side, entry }));
                return self.on_connected(peer, link, binding);
            }
            L::Disconnected { peer, link, reason } => {
                return self.on_disconnected(peer, link, reason);
            }
            L::Unreachable { peer, foreign } => Discovery(D::Unreachable { peer, foreign }),
            L::Control { peer, link, kind, payload } => match reach::frames::control_limit(kind) {
                Some(_) => Reach(reach::Input::Control(peer, link, Frame { kind, payload })),
                None => Discovery(D::Frame { peer, link, kind, payload }),
            },
            L::ControlDrained { link, bytes } => Discovery(D::Drained { link, bytes }),
            L::Accepted { peer, channel, protocol } => {
                let owner = self.channels.on_accepted(peer, channel, protocol, now);
                return self.deliver(owner, channel, ChannelEvent::Accepted(peer));
            }
            L::Data { channel, chunk, .. } => match self.channels.owner(channel) {
                None => return self.on_early_data(channel, chunk, out),
                owner => return self.deliver(owner, channel, ChannelEvent::Data(chunk)),
            },
            L::Drained { channel, bytes, .. } => {
                let owner = self.channels.owner(channel);
                return self.deliver(owner, channel, ChannelEvent::Drained(bytes));
            }
            L::ChannelDown { channel, reason, .. } => {
                let owner = self.channels.end(channel);
                return self.deliver(owner, channel, ChannelEvent::Down(reason));
            }
        };
        self.queue.push_back(input);
    }

    fn dial(&mut self, peer: PeerId, addrs: Vec<SocketAddr>, out: &mut Outbox<Output>) {
        if addrs.is_empty() {
            self.queue.push_back(Discovery(discovery::Input::Search(SearchEvent::Unlocated(peer))));
        }
        out.push(Action::Dial { peer, addrs }.into());
    }

    fn on_connected(&mut self, peer: PeerId, link: LinkId, binding: [u8; 32]) {
        self.queue.push_back(Streams(streams::Input::Connected { peer, link }));
        self.queue.push_back(Functions(functions::Input::Connected(peer)));
        self.queue.push_back(Eventual(eventual::Event::Connected { peer, link, binding }));
        self.queue.push_back(Groups(groups::CoreInput::Connected { peer, link, binding }));
    }

    fn on_disconnected(&mut self, peer: PeerId, link: LinkId, reason: links::DownReason) {
        self.queue.push_back(Reach(reach::Input::Disconnected(peer, link, reason)));
        self.queue.push_back(Streams(streams::Input::Disconnected { peer, link }));
        self.queue.push_back(Functions(functions::Input::Disconnected(peer, reason)));
        self.queue.push_back(Groups(groups::CoreInput::Disconnected { peer }));
        self.queue.push_back(Eventual(eventual::Event::Disconnected(peer)));
        self.queue.push_back(Discovery(discovery::Input::Disconnected { peer, link, reason }));
    }

    pub(super) fn on_reach(&mut self, output: reach::Output, out: &mut Outbox<Output>) {
        use {links::Input as L, reach::Output as R};
        let input = match output {
            R::Report(report) => return out.push(Output::Reach(report)),
            R::Dial(peer, addrs) => return self.dial(peer, addrs, out),
            R::DialFailed(peer, reason) => L::DialFailed { peer, reason },
            R::Steer(steer) => L::Steer(steer),
            R::Retry => {
                self.queue.push_back(Discovery(discovery::Input::Retry));
                L::Steer(links::Steer::Retry)
            }
            R::Send(link, Frame { kind, payload }) => L::SendControl { link, kind, payload },
            R::Open(link, channel) => self.open_for_calls(CoreId::Reach, link, channel),
            R::Write(channel, head, body) => L::Write { channel, head, body },
            R::Close(channel, code) => self.close(channel, code),
            R::CloseLink(link, code) => L::CloseLink { link, code },
        };
        self.queue.push_back(Links(input));
    }

    pub(super) fn on_discovery(&mut self, output: discovery::Output, out: &mut Outbox<Output>) {
        use {discovery::Output as D, links::Input as L};
        let interest = CoreId::Discovery;
        let input = match output {
            D::Want { peer, addrs } => Links(L::Want { interest, peer, addrs }),
            D::Unwant(peer) => Links(L::Unwant { interest, peer }),
            D::Send { link, kind, payload } => Links(L::SendControl { link, kind, payload }),
            D::Close { link, code } => Links(L::CloseLink { link, code }),
            D::Retire(link) => Links(L::RetireLink { link }),
            D::Role(link, role) => Links(L::Role(link, role)),
            D::Changed(peer) => {
                self.queue.push_back(Links(L::EntryChanged(peer)));
                self.queue.push_back(Reach(reach::Input::PeerChanged(peer)));
                self.queue.push_back(Streams(streams::Input::PeerChanged(peer)));
                self.queue.push_back(Functions(functions::Input::PeerChanged(peer)));
                self.queue.push_back(Eventual(eventual::Event::PeerChanged(peer)));
                Groups(groups::CoreInput::PeerChanged(peer))
            }
            D::SearchDue => {
                return self.deferred.push_back(Discovery(discovery::Input::ReviewSearch));
            }
            D::Search(mut status) => {
                out.extend(status.probes.drain(..).map(Output::Identify));
                return self.on_search(*status);
            }
            D::Publish(change) => return out.push(Action::Catalog(change).into()),
            D::Reply { request, result } => {
                return out.push(Action::Reply { request, result }.into());
            }
            D::Raise { above } => return out.push(Action::Raise { above }.into()),
            D::Seek => return out.push(Action::Seek.into()),
            D::Count(counter) => return out.push(Action::CountDiscovery(counter).into()),
            D::Departed => {
                self.queue.push_back(Links(L::Shutdown));
                Routed::Stopped
            }
        };
        self.queue.push_back(input);
    }

    /// Passes changes of the peer search on, ahead of the group or collection that waits to open.
    fn on_search(&mut self, now: SearchStatus) {
        let before = core::mem::replace(&mut self.search, now.clone());
        if now.awaited != before.awaited {
            self.queue.push_front(Links(links::Input::AwaitedSeeds(now.awaited)));
        }
        let SearchStatus { looking, seeds, seeds_until, obstacles, confirmations, .. } = now;
        // This lifts a delay, so it ends up behind the inputs below.
        if let Some(count) = confirmations.filter(|_| confirmations != before.confirmations) {
            self.queue.push_front(Groups(SearchInput::SeedsConfirmed(count).into()));
        }
        if now.is_founded != before.is_founded {
            self.queue.push_front(Groups(SearchInput::Founded.into()));
        }
        if (looking, seeds_until) != (before.looking, before.seeds_until) {
            let looking = looking == Some(true);
            let request = streams::Request::Searching(looking);
            self.queue.push_back(Streams(streams::Input::Request(request)));
            self.queue.push_front(Eventual(eventual::Event::Search { looking, seeds_until }));
        }
        let awaits_seeds = seeds.is_some();
        let is_looking = looking == Some(true);
        let obstacles =
            (obstacles != before.obstacles).then_some(SearchInput::Obstacles(obstacles));
        let looking = looking.filter(|_| looking != before.looking).map(SearchInput::Looking);
        let seeds = (seeds != before.seeds).then_some(SearchInput::AwaitingSeeds(seeds));
        // A new reason to delay the bootstrap is delivered before an old one is lifted.
        let inputs = if awaits_seeds {
            [seeds, obstacles, looking]
        } else if is_looking {
            [looking, obstacles, seeds]
        } else {
            [obstacles, looking, seeds]
        };
        let processes = (now.silent_processes != before.silent_processes)
            .then_some(SearchInput::SilentProcesses(now.silent_processes));
        for input in processes.into_iter().chain(inputs.into_iter().flatten()).rev() {
            self.queue.push_front(Groups(input.into()));
        }
    }

    #[inline]
    pub(super) fn on_streams(&mut self, output: streams::Output, out: &mut Outbox<Output>) {
        use streams::Output as S;
        let interest = CoreId::Streams;
        let input = match output {
            S::Want(peer) => links::Input::Want { interest, peer, addrs: Vec::new() },
            S::Unwant(peer) => links::Input::Unwant { interest, peer },
            S::Open { link, channel } => self.open(interest, link, channel),
            S::CarriesJobs(channel) => links::Input::CarriesCalls(channel),
            S::Write { channel, head, body } => links::Input::Write { channel, head, body },
            S::Close { channel, code } => self.close(channel, code),
            S::Measure(peer) => {
                return self.queue.push_back(Functions(functions::Input::Measure(peer)));
            }
            S::Deliver(delivery) => return out.push(Action::Deliver(delivery).into()),
            S::Window { producer, items, bytes } => {
                return out.push(Action::Window { producer, items, bytes }.into());
            }
            S::Undelivered { producer, items, data } => {
                return out.push(Action::Undelivered { producer, items, data }.into());
            }
            S::Finished(producer) => return out.push(Action::Finished(producer).into()),
            S::Publish(change) => return out.push(Action::Streams(change).into()),
            S::Count(counter) => return out.push(Action::CountStreams(counter).into()),
            S::Report(report) => return out.push(Output::Streams(report)),
        };
        self.queue.push_back(Links(input));
    }

    pub(super) fn on_functions(&mut self, output: functions::Output, out: &mut Outbox<Output>) {
        use functions::Output as F;
        let interest = CoreId::Functions;
        let input = match output {
            F::Want(peer) => links::Input::Want { interest, peer, addrs: Vec::new() },
            F::Unwant(peer) => links::Input::Unwant { interest, peer },
            F::Open(link, channel) => self.open_for_calls(interest, link, channel),
            F::Write(channel, head, body) => links::Input::Write { channel, head, body },
            F::Close(channel, code) => self.close(channel, code),
            F::Measured(link, rtt) => links::Input::Measured { link, rtt },
            F::Report(report) => return out.push(Output::Functions(report)),
        };
        self.queue.push_back(Links(input));
    }

    pub(super) fn on_groups(&mut self, output: groups::CoreOutput, out: &mut Outbox<Output>) {
        use groups::CoreOutput as G;
        let interest = CoreId::Groups;
        let input = match output {
            G::Want(peer) => links::Input::Want { interest, peer, addrs: Vec::new() },
            G::Unwant(peer) => links::Input::Unwant { interest, peer },
            G::Open { link, channel } => self.open(interest, link, channel),
            G::Write { channel, head, body } => links::Input::Write { channel, head, body },
            G::Close { channel, code } => self.close(channel, code),
            G::Output { group, output } => return out.push(Action::Group { group, output }.into()),
            G::Count(counter) => return out.push(Action::CountGroups(counter).into()),
            G::Node(output @ NodeOutput::RepeatSearch) => {
                out.push(Output::Groups(output));
                self.queue.push_back(Discovery(discovery::Input::Search(SearchEvent::Repeat)));
                links::Input::Steer(links::Steer::Retry)
            }
            G::Node(NodeOutput::ConfirmSeeds) => {
                let confirm = discovery::Input::Search(SearchEvent::ConfirmSeeds);
                return self.queue.push_back(Discovery(confirm));
            }
            G::Node(output) => return out.push(Output::Groups(output)),
            G::Left => {
                let depart = self.leave_message.take().map(discovery::Input::Depart);
                return self.queue.extend(depart.map(Discovery));
            }
        };
        self.queue.push_back(Links(input));
    }

    pub(super) fn on_eventual(&mut self, output: eventual::Action, out: &mut Outbox<Output>) {
        use eventual::Action as E;
        let interest = CoreId::Eventual;
        let input = match output {
            E::Want(peer) => links::Input::Want { interest, peer, addrs: Vec::new() },
            E::Unwant(peer) => links::Input::Unwant { interest, peer },
            E::Open(link, channel) => self.open(interest, link, channel),
            E::Write(channel, head, body) => links::Input::Write { channel, head, body },
            E::Close(channel, code) => self.close(channel, code),
            E::Report(collection, report) => {
                return out.push(Output::Eventual { collection, report });
            }
            E::Left => return self.queue.push_back(Groups(groups::CoreInput::Shutdown)),
        };
        self.queue.push_back(Links(input));
    }

    // --- channels ----------------------------------------------------------------------------

    fn open(&mut self, owner: CoreId, link: LinkId, channel: ChannelId) -> links::Input {
        links::Input::Open { link, channel, protocol: self.channels.on_open(owner, channel) }
    }

    /// Opens a channel for calls, or for a relayed link that may have some.
    fn open_for_calls(&mut self, owner: CoreId, link: LinkId, channel: ChannelId) -> links::Input {
        let open = self.open(owner, link, channel);
        self.queue.push_back(Links(open));
        links::Input::CarriesCalls(channel)
    }

    fn close(&mut self, channel: ChannelId, code: CloseCode) -> links::Input {
        self.channels.end(channel);
        links::Input::CloseChannel { channel, code }
    }

    /// Queues a channel's event for its owner. A channel that its owner has closed has none.
    #[inline]
    fn deliver(&mut self, owner: Option<CoreId>, channel: ChannelId, event: ChannelEvent) {
        if matches!(event, ChannelEvent::Accepted(_))
            && matches!(owner, Some(CoreId::Functions | CoreId::Reach))
        {
            self.queue.push_back(Links(links::Input::CarriesCalls(channel)));
        }
        self.queue.push_back(match owner {
            Some(CoreId::Streams) => Streams(streams::Input::of_channel(channel, event)),
            Some(CoreId::Groups) => Groups(groups::CoreInput::of_channel(channel, event)),
            Some(CoreId::Functions) => Functions(functions::Input::Channel(channel, event)),
            Some(CoreId::Eventual) => Eventual(eventual::Event::of_channel(channel, event)),
            Some(CoreId::Reach) => Reach(reach::Input::Channel(channel, event)),
            Some(CoreId::Discovery) | None => return,
        });
    }

    #[cold]
    fn on_early_data(&mut self, channel: ChannelId, chunk: Bytes, out: &mut Outbox<Output>) {
        match self.channels.on_early_data(channel, chunk) {
            Some(Ok((owner, events))) => {
                for event in events {
                    self.deliver(Some(owner), channel, event);
                }
            }
            Some(Err(code)) => self.refuse(channel, code, out),
            None => {}
        }
    }

    /// Closes a stream channel that no core owns.
    pub(super) fn refuse(&mut self, channel: ChannelId, code: CloseCode, out: &mut Outbox<Output>) {
        out.push(Action::CountStreams(streams::Counter::Refused(code)).into());
        self.queue.push_back(Links(links::Input::CloseChannel { channel, code }));
    }
}
