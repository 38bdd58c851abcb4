//! Deprecated fault injection switches, kept for source compatibility. None has any effect.
#![deprecated(note = "fault injection was removed; this module has no effect and no replacement")]

macro_rules! mutants {
    ($($list:ident: $count:literal { $($name:ident)* })*) => {
        /// The name of a bug that the first release could inject for mutation testing.
        #[allow(missing_docs, reason = "there is nothing behind the names")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant { $($($name,)*)* }

        #[allow(missing_docs, reason = "there is nothing behind the names")]
        impl Mutant {
            $(pub const $list: [Self; $count] = [$(Self::$name),*];)*
        }
    };
}

mutants! {
    OF_NODES: 25 {
        ResumeLate ResumeEarly GapHiddenFromConsumer GapHiddenFromProducer CreditLostOnReconnect
        CreditIgnoresBytes LateLiveEdge CountedLate IncarnationIgnored LagTimerKept
        WindowNotReopened CloseDropsQueue LargeItemStuck RetryWithoutWait TombstoneForgotten
        TieKeepsFirst IncarnationNotCompared OlderAccepted SignatureUnchecked DriftUnchecked
        HearsayBelieved DeathUntold LateLoopBlamesOthers DuplicateKept BothDialsDropped
    }
    OF_RAFT: 34 {
        VoteWithoutLogCheck AckBeforeDurable HalfWhenSilent AnyHalfWins HalfNever ReadWithoutQuorum
        ReadBeforeOwnTerm ReadIdsRepeat QuestionKept QuestionDropped OldTermCounted
        VoteBeforePersist VoteForgotten VoteClearedInTerm OneStepChange ChangeBeforeOwnTerm
        SecondChangeInFlight HalfWithOneStep OldWriteCounts AckClaimsWholeLog EqualTailCut
        JointNeedsNewSetOnly NoCheckQuorum LearnerCounted LearnerGetsUncommitted InstallKeepsTerm
        LatestSetCampaigns LeaverIsMute RemovedLeaderChanges SoleVoterSendsFirst NoPreVote
        NoStickiness CommitUnverified UnlinkedHeard
    }
    OF_GROUPS: 36 {
        EstablishedYields EstablishedOutranked RankInverted RivalsIgnored HoldersIgnored
        FoundersNotAwaited SilentVotersGone RecoveryUnchecked SeatReused SeatsNotMet BootIgnored
        RolledBackAdopted ForeignSeatTaken ObserverCounted ObserverWrites LearnerPromotedBehind
        LastSpareDropped LeaverLeads LeaverStaysListed FencedLeads StorelessWaits DuplicateAdmitted
        TailNotSearched TakenIsInForce NothingSentAgain ReadBeforeApplied ReadJoinsLate
        MachineFlooded AppliedWhileInstalled SessionsNotFrozen ChunksNotAskedAgain LiarAskedAgain
        DivergenceIgnored BindingLeftOut ProofUnchecked FormerSeatHears
    }
}

/// Always returns false, because bugs can no longer be injected this way.
#[inline(always)]
#[must_use]
pub const fn on(_: Mutant) -> bool {
    false
}
