// Package charts keeps a broker's last six hours for the console's charts: its rates, latencies
// and lag, the rates of its busiest topics, and the lag of the groups that are furthest behind.
//
// It is pure, and needs at most 10 MB. An idle topic costs no work. A value is Unknown if nobody
// measured it, and 0 if nothing happened. Package chartsloop feeds it. Start reading at History.
//
// # What the lines measure
//
// A point covers 10 s. In the view of six hours it covers a minute, with the mean of a rate, or the
// highest latency or lag.
//   - Bytes and records written and bytes read are the traffic of producers and consumers, as in
//     BytesInPerSec, MessagesInPerSec and BytesOutPerSec. A broker's line leaves out internal
//     topics.
//   - Bytes copied are those that a broker has fetched from leaders, or as a standby from the
//     primary.
//   - The produce latency is the 99th percentile of the time in the broker, with the wait for
//     followers and fsyncs. The quota pause is that of the pause after a Produce. The fetch latency
//     is that of consumers' fetches, without their waits for records. None is measured by topic.
//   - Lag and wait are the records and seconds of highwater lag. A broker's line sums the known lag
//     of the groups that it coordinates. Pace says how often it is measured, and the line keeps its
//     last value in between.
//
// # Missing values
//
// The console hatches a chart where values are missing:
//   - A broker has started since then, or its clock was set back by more than a minute.
//   - A broker can't answer. Its part is missing until it was fenced, or all along if that time is
//     unknown.
//   - The topic or group had no place on some broker; see table.go.
//   - The group had no coordinator, or its lag was unknown.
//
// A topic's line in a hatched part is the sum of the other brokers. Where that is 0, there is no
// line. A group whose list of topics exceeds 4 KB is shown only to users who may describe the
// cluster and all topics.
package charts
