//! The tables of `mosaik top`: their columns and the contents of their cells.

use mosaik::inspect::Role;

use crate::{
    format,
    monitor::State,
    overview::{
        Content, ENABLE_INSPECTION, Kind, Node, Overview, Problem, QueueSummary, TopicSummary,
    },
    table::{self, Column},
};

/// One of the tables that `mosaik top` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Problems,
    Nodes,
    Subjects(Kind),
    Queues,
    Contents,
}

/// One row of a section.
#[derive(Clone, Copy)]
pub(super) enum Row<'a> {
    Problem(&'a Problem),
    Node(&'a Node),
    TopicSummary(&'a TopicSummary),
    Queue(&'a QueueSummary),
    Content(&'a Content),
}

/// The color or text attribute of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LineStyle {
    Plain,
    Head,
    Bad,
    Doubtful,
    Faint,
    Marked,
}

impl Section {
    pub(super) const ALL: [Self; 8] = [
        Self::Problems,
        Self::Nodes,
        Self::Subjects(Kind::Stream),
        Self::Subjects(Kind::Group),
        Self::Subjects(Kind::Collection),
        Self::Subjects(Kind::Function),
        Self::Queues,
        Self::Contents,
    ];

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Problems => "Problems",
            Self::Nodes => "Nodes",
            Self::Subjects(Kind::Stream) => "Streams",
            Self::Subjects(Kind::Group) => "Groups",
            Self::Subjects(Kind::Collection) => "Collections",
            Self::Subjects(Kind::Function) => "Calls",
            Self::Queues => "Queues",
            Self::Contents => "Contents",
        }
    }

    pub(super) fn len(self, overview: &Overview) -> usize {
        self.rows(overview).len()
    }

    pub(super) fn rows(self, overview: &Overview) -> Vec<Row<'_>> {
        match self {
            Self::Problems => overview.findings().map(Row::Problem).collect(),
            Self::Nodes => overview.nodes.iter().map(Row::Node).collect(),
            Self::Subjects(kind) => {
                let is_shown =
                    |topic: &&TopicSummary| !topic.is_internal() || topic.trouble.is_some();
                overview.topics(kind).iter().filter(is_shown).map(Row::TopicSummary).collect()
            }
            Self::Queues => overview.queues.iter().map(Row::Queue).collect(),
            // Other contents are queues, which have their own table.
            Self::Contents => {
                let stored = overview.contents.iter().filter(|it| it.type_name.is_some());
                stored.map(Row::Content).collect()
            }
        }
    }
}

/// Formats a header with `title` and one line for each row, at most `room` characters wide.
pub(super) fn table(title: String, rows: &[Row<'_>], networks: bool, room: usize) -> Vec<String> {
    let mut columns = Vec::new();
    let mut cells = Vec::new();
    let secrets = rows.iter().any(
        |row| matches!(row, Row::Node(Node { secrets: Some(secrets), .. }) if !secrets.is_empty()),
    );
    for row in rows {
        let shown = row.cells().into_iter().filter(|(column, _)| match column.title {
            "NETWORK" => networks,
            "SECRETS" => secrets,
            _ => true,
        });
        let texts: Vec<_>;
        (columns, texts) = shown.unzip();
        cells.push(texts);
    }
    if columns.is_empty() {
        return vec![title];
    }
    let titles = columns[1..].iter().map(|column: &Column| column.title.to_owned());
    cells.insert(0, [title].into_iter().chain(titles).collect());
    table::lines(&columns, &cells, room)
}

/// Formats all tables as plain text, with every column and no truncation.
pub(super) fn plain(overview: &Overview) -> String {
    let findings = [("PROBLEMS", &overview.troubles), ("WARNINGS", &overview.warnings)];
    let findings = findings.into_iter().filter(|(_, all)| !all.is_empty()).map(|(title, all)| {
        [title.into()].into_iter().chain(all.iter().flat_map(Problem::describe)).collect()
    });
    let tables = Section::ALL[1..].iter().filter(|section| section.len(overview) > 0);
    let tables =
        tables.map(|it| table(it.title().to_uppercase(), &it.rows(overview), true, usize::MAX));
    Vec::from_iter(findings.chain(tables).map(|lines: Vec<_>| lines.join("\n") + "\n")).join("\n")
}

/// Returns a hint if data is missing. `no_nodes_hint` is the hint to use when no node was found.
pub(super) fn note(overview: &Overview, no_nodes_hint: &str) -> Option<String> {
    match overview.nodes.iter().filter(|node| node.state == State::NoReport).count() {
        _ if overview.nodes.is_empty() && overview.troubles.is_empty() => {
            Some(no_nodes_hint.into())
        }
        0 => None,
        _ => Some(format!(
            "no-report: inspection is disabled for this client on that node, so its collections are not listed. {ENABLE_INSPECTION}"
        )),
    }
}

impl Row<'_> {
    /// Returns a key that identifies this row across refreshes.
    pub(super) fn key(self) -> String {
        match self {
            Self::Problem(it) => {
                format!("{:?}", (it.cause, it.subject, &it.content, it.nodes.last()))
            }
            Self::Node(it) => format!("{} {}", it.network, it.id),
            Self::TopicSummary(it) => format!("{} {}", it.network, it.name),
            Self::Queue(it) => format!("{} {} {}", it.network, it.topic, it.jobs.name),
            Self::Content(it) => format!("{} {}", it.network, it.id),
        }
    }

    /// Returns true if a cell contains `text`, which must be in lower case.
    pub(super) fn matches(self, text: &str) -> bool {
        text.is_empty() || self.cells().iter().any(|(_, cell)| cell.to_lowercase().contains(text))
    }

    pub(super) fn style(self) -> LineStyle {
        match self {
            Self::Node(node) => match node.state {
                State::Silent | State::Lost => LineStyle::Bad,
                State::Refuses => LineStyle::Doubtful,
                State::Up | State::NoReport => LineStyle::Plain,
                State::New | State::Stopping | State::Left => LineStyle::Faint,
            },
            Self::Problem(Problem { warning: Some(_), .. }) => LineStyle::Doubtful,
            Self::Problem(_)
            | Self::TopicSummary(TopicSummary { trouble: Some(_), .. })
            | Self::Content(Content { trouble: Some(_), .. }) => LineStyle::Bad,
            Self::TopicSummary(subject) if subject.state == "ok" => LineStyle::Plain,
            Self::TopicSummary(_) => LineStyle::Doubtful,
            Self::Queue(queue) if !queue.warnings().is_empty() => LineStyle::Doubtful,
            Self::Content(content) if content.state != "ok" => LineStyle::Doubtful,
            Self::Queue(_) | Self::Content(_) => LineStyle::Plain,
        }
    }

    /// Returns the lines of the row's detail view, starting with its problems.
    pub(super) fn details(self, overview: &Overview) -> Vec<String> {
        let mut lines = Vec::new();
        for trouble in overview.findings() {
            let belongs = match self {
                Self::Problem(this) => std::ptr::eq(this, trouble),
                Self::Node(node) => trouble.nodes.contains(&node.id),
                Self::TopicSummary(subject) => subject.has(trouble),
                Self::Queue(queue) => {
                    trouble.subject == Some(queue.id)
                        && trouble.content.as_ref().is_none_or(|it| *it == queue.label())
                }
                Self::Content(content) => {
                    content.has(trouble)
                        || trouble.subject == Some(content.subject) && trouble.content.is_none()
                }
            };
            if belongs {
                lines.extend(trouble.describe().into_iter().chain([String::new()]));
            }
        }
        let subjects = Kind::ALL.into_iter().flat_map(|kind| overview.topics(kind));
        match self {
            Self::Problem(trouble) => {
                lines
                    .extend(subjects.filter(|it| it.has(trouble)).flat_map(|it| it.describe(None)));
            }
            Self::Node(node) => {
                lines.extend(node.describe(&overview.nodes));
                let own = overview
                    .named_topics()
                    .filter(|it| it.parts.iter().any(|part| part.id == node.id));
                lines.extend(own.flat_map(|subject| subject.describe(Some(node.id))));
            }
            Self::TopicSummary(subject) => lines.extend(overview.describe(subject, None)),
            Self::Queue(queue) => {
                let topics = subjects.filter(|it| queue.belongs_to(it));
                lines.extend(topics.flat_map(|it| overview.describe(it, None)));
            }
            Self::Content(content) => {
                lines.extend(content.describe());
                lines.extend(
                    subjects.filter(|it| content.belongs_to(it)).flat_map(|it| it.describe(None)),
                );
            }
        }
        lines
    }

    fn cells(self) -> Vec<(Column, String)> {
        match self {
            Self::Problem(trouble) => vec![(Column::text("", 0), trouble.headline())],
            Self::Node(node) => node_cells(node),
            Self::TopicSummary(subject) => topic_cells(subject),
            Self::Queue(queue) => queue_cells(queue),
            Self::Content(content) => content_cells(content),
        }
    }
}

fn or_dash<T>(value: Option<T>, show: impl FnOnce(T) -> String) -> String {
    value.map(show).filter(|text| !text.is_empty()).unwrap_or_else(|| "-".into())
}

fn node_cells(node: &Node) -> Vec<(Column, String)> {
    // A smaller clock offset is within the measurement error.
    let clock = |ms: i64| match ms {
        -49..50 => "ok".into(),
        _ => {
            format!(
                "{}{}",
                if ms < 0 { '-' } else { '+' },
                format::millis(ms.unsigned_abs() as f64)
            )
        }
    };
    let address = node.entry.address().addrs.iter().min_by_key(|addr| addr.ip().is_loopback());
    vec![
        (Column::text("", 0), node.name.clone()),
        (Column::text("NETWORK", 2), node.network.clone()),
        (Column::text("ID", 3), format::short(node.id)),
        (Column::text("STATE  ", 0), node.state.word().into()),
        (Column::number("RTT", 0, 5), or_dash(node.rtt_ms, format::millis)),
        (Column::number("CLOCK", 1, 7), or_dash(node.clock_ms, clock)),
        (Column::text("VERSION", 1), or_dash(node.version.as_ref(), String::clone)),
        (Column::number("UP", 3, 6), or_dash(node.uptime_ms, |ms| format::millis(ms as f64))),
        (Column::number("PEERS", 4, 5), or_dash(node.peers, |peers| peers.to_string())),
        (Column::text("REACH", 4), node.reach.into()),
        (Column::text("ADDRESS", 5), or_dash(address, ToString::to_string)),
        (Column::text("SECRETS", 2), or_dash(node.secrets.as_ref(), |all| all.join(","))),
        (Column::text("TAGS", 7), or_dash(Some(&node.tag_names), |tags| tags.join(","))),
    ]
}

fn topic_cells(subject: &TopicSummary) -> Vec<(Column, String)> {
    let reported = subject.live().next().is_some();
    let count = |count: u64| or_dash(reported.then_some(count as f64), format::amount);
    let (providers, users) = (subject.providers.to_string(), count(subject.users as u64));
    let (rate, lag) = (or_dash(subject.rate, format::amount), count(subject.lag));
    let mut cells = vec![
        (Column::text("", 0), subject.name.clone()),
        (Column::text("NETWORK", 4), subject.network.clone()),
        (Column::text("TYPE", 6), or_dash(subject.type_name.as_ref(), String::clone)),
    ];
    let group = subject.group.as_ref();
    let (leader, applied) = if subject.is_eventual() {
        (Some("(eventual)"), subject.parts.iter().map(|part| part.count).max())
    } else {
        (group.and_then(|it| it.leader.as_deref()), group.map(|it| it.applied))
    };
    match subject.kind {
        Kind::Stream => cells.extend([
            (Column::number("PROD", 1, 4), providers),
            (Column::number("CONS", 1, 4), users),
            (Column::number("ITEMS/S", 0, 5), rate),
            (Column::number("BYTES/S", 2, 5), or_dash(subject.bytes_per_second, format::bytes)),
            (Column::number("LAG", 0, 4), lag),
            (Column::number("MISSED", 5, 4), count(subject.failed)),
        ]),
        Kind::Function => cells.extend([
            (Column::number("HANDLERS", 1, 4), providers),
            (Column::number("CALLERS", 3, 4), users),
            (Column::number("CALLS/S", 0, 5), rate),
            (Column::number("TIME", 1, 5), or_dash(mean_call_latency(subject), format::millis)),
            (Column::number("OPEN", 2, 4), lag),
            (Column::number("FAILED", 2, 4), count(subject.failed)),
        ]),
        Kind::Group | Kind::Collection => cells.extend([
            (Column::text("LEADER", 0), or_dash(leader, str::to_owned)),
            (
                Column::number("VOTERS", 1, 5),
                or_dash(group, |it| format!("{}/{}", it.voters - it.missing.len(), it.voters)),
            ),
            (Column::number("MEMBERS", 5, 4), providers),
            (Column::number("TERM", 6, 4), or_dash(group, |it| it.term.to_string())),
            (Column::number("APPLIED", 5, 7), or_dash(applied, |applied| applied.to_string())),
            (Column::number("CMD/S", 1, 5), rate),
            (Column::number("LAG", 1, 4), lag),
            (Column::number("DISK", 2, 6), disk(subject)),
        ]),
    }
    cells.push((Column::text("STATE", 0), subject.state.clone()));
    cells
}

fn queue_cells(queue: &QueueSummary) -> Vec<(Column, String)> {
    let jobs = &queue.jobs;
    let count = |count: u64| format::amount(count as f64);
    let workers = match (queue.more_workers, jobs.workers) {
        (true, 0) => "busy".into(),
        (true, known) => count(known) + "+",
        (false, known) => count(known),
    };
    vec![
        (Column::text("", 0), queue.topic.clone()),
        (Column::text("NETWORK", 3), queue.network.clone()),
        (Column::text("GROUP", 0), or_dash(Some(&jobs.name), |name| name.replace(' ', "_"))),
        (Column::number("BACKLOG", 0, 5), count(jobs.backlog)),
        (Column::number("UNACKED", 0, 5), count(jobs.unacknowledged)),
        (Column::number("OLDEST", 1, 6), or_dash(jobs.oldest_ms, |ms| format::millis(ms as f64))),
        (Column::number("WORKERS", 1, 4), workers),
        (Column::number("DEAD", 2, 4), count(jobs.dead_letters)),
    ]
}

fn content_cells(content: &Content) -> Vec<(Column, String)> {
    vec![
        (Column::text("", 0), content.name.replace(' ', "_")),
        (Column::text("NETWORK", 4), content.network.clone()),
        (Column::text("STORE", 3), content.topic.clone()),
        (Column::text("KIND", 1), content.kind.clone()),
        (Column::number("ENTRIES", 0, 5), or_dash(content.entries, |it| format::amount(it as f64))),
        (Column::number("SIZE", 2, 6), or_dash(content.bytes, |it| format::bytes(it as f64))),
        (Column::number("WRITES/S", 1, 5), or_dash(content.rate, format::amount)),
        (Column::text("STATE", 0), content.state.into()),
    ]
}

/// Returns the mean call latency that callers measure for their handlers.
fn mean_call_latency(subject: &TopicSummary) -> Option<f64> {
    let handlers =
        subject.live().filter(|part| part.role == Role::Caller).flat_map(|part| &part.partners);
    let times: Vec<_> = handlers.map(|handler| handler.wait_ms).filter(|ms| *ms > 0.0).collect();
    (!times.is_empty()).then(|| times.iter().sum::<f64>() / times.len() as f64)
}

/// Formats the DISK column: the largest storage size among the members, if it is known.
fn disk(subject: &TopicSummary) -> String {
    let members = subject.parts.iter().filter_map(|part| part.member.as_ref());
    match members.filter(|member| member.unsynced.is_some()).map(|member| member.disk_bytes).max() {
        Some(Some(size)) => format::bytes(size as f64),
        Some(None) => "yes".into(),
        None => "memory".into(),
    }
}
