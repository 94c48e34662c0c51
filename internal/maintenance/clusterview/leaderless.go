package clusterview

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// uncleanElection names our own tool. Under Kafka's controllers, Kafka's tool would leave out the
// replicas that lack records, and might elect a stale one.
const uncleanElection = "highwater leader-election --bootstrap-server … --election-type unclean"

func electionCommand(p kafka.TopicPartition) string {
	return fmt.Sprintf("%s --topic %s --partition %d", uncleanElection, p.Topic, p.Partition)
}

// ElectionAdvice names the one command that elects leaders for all offline partitions, after
// the step that some of them need first.
func (v *View) ElectionAdvice() string {
	offline := slices.DeleteFunc(slices.Clone(v.Partitions), func(p safety.Partition) bool { return v.ListedState(p) != Offline })
	return v.replicaAdvice(offline) + v.electionOf(offline)
}

// replicaAdvice covers the partitions in which an election would fail for lack of a candidate.
func (v *View) replicaAdvice(offline []safety.Partition) string {
	var names []string
	for _, p := range offline {
		if !v.isTiered(p) && !slices.ContainsFunc(p.Replicas, func(id kafka.BrokerID) bool { b, _ := v.Broker(id); return b.Live }) {
			names = append(names, p.ID.String())
		}
	}
	if names == nil {
		return ""
	}
	return fmt.Sprintf("No replica of %s is on a running broker, so an election fails. If none can return, first run `highwater drain ID --force` for a lost broker. "+
		"It adds an empty replica, and waits for a leader. Hold the election while it waits; all records of such a partition are then lost.\n", FirstFew(names))
}

func (v *View) electionOf(offline []safety.Partition) string {
	if slices.ContainsFunc(offline, v.isTiered) {
		return "Before you elect a leader for a tiered partition, run `highwater tiered resume`. For any other, run `" + uncleanElection + "` with --topic and --partition."
	}
	if len(offline) == 1 {
		return fmt.Sprintf("The command for that election is `%s`.", electionCommand(KeyOf(offline[0].ID)))
	}
	return "Only if every offline partition needs an unclean election, run `" + uncleanElection + " --all-topic-partitions`. " +
		"A partition without a running copy may then start empty. Otherwise name one partition with --topic and --partition."
}

func (v *View) isTiered(p safety.Partition) bool { return v.Tiered(p.ID.Topic) }

// awaitsBetterCopy explains a replica that lacks records, in a partition without a leader.
func awaitsBetterCopy(d Damage) string {
	why := "This replica isn't elected while another replica may have those records."
	if d.Unsynced {
		why = "They were never synced, as after a power failure. The partition waits for the brokers in its Isr or Elr. " +
			"When those are back, it waits at most highwater.election.wait.ms for its other brokers, which may have more records."
	}
	return fmt.Sprintf("%s Start all brokers of the partition. "+
		"If it still has no leader, or a broker can't return, elect the best of the remaining copies, which may lose records: `%s`.", why, electionCommand(d.Partition))
}

// awaitsOldDisk explains the leaderless partitions of which a broker has no log, although none of
// its directories has failed.
func (x *Diagnosis) awaitsOldDisk(id kafka.BrokerID, list func([]string) string) (lines []string) {
	r := x.Reports[id]
	if slices.ContainsFunc(r.Dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return d.ErrorCode != 0 }) {
		return nil
	}
	var waiting []safety.Partition
	var names []string
	othersOffline := false
	for _, p := range x.Partitions {
		switch {
		case p.Leader != kafka.NoBroker:
		case x.isTiered(p): // an empty start would leave its uploads behind; TierNotices has the advice
			othersOffline = true
		case slices.Contains(p.Replicas, id) && r.lacks(KeyOf(p.ID)):
			waiting, names = append(waiting, p), append(names, p.ID.String())
		default:
			othersOffline = true
		}
	}
	const advice = "If this broker has a new disk, the old disk may have the records of %s. Mount the old disk again, restart the broker, and start all other brokers. " +
		"If the old disk is lost, elect the best of the remaining copies. A partition without any copy starts empty: `%s`."
	if len(waiting) > 1 && !othersOffline {
		return []string{fmt.Sprintf(advice, list(names), uncleanElection+" --all-topic-partitions")}
	}
	for _, p := range waiting {
		lines = append(lines, fmt.Sprintf(advice, p.ID, electionCommand(KeyOf(p.ID))))
	}
	return lines
}
