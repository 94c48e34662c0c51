package clusterview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/partition/repair"
)

// Damage is a range of offsets that a broker can't serve.
type Damage struct {
	Partition kafka.TopicPartition
	repair.Finding
}

// Damage returns what the broker has reported about its logs. A Kafka broker reports nothing.
func (r *Report) Damage() (all []Damage) {
	for _, d := range r.Dirs {
		for _, t := range d.Topics {
			for i, p := range t.Partitions {
				for _, f := range repair.Findings(&t.Partitions[i]) {
					all = append(all, Damage{kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}, f})
				}
			}
		}
	}
	return all
}

// logsWith returns the partitions for which the broker has sent a field, and the first one's text.
func (r *Report) logsWith(field extension.Field) (names []string, cause []byte) {
	for _, d := range r.Dirs {
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				why := field.Get(&p.UnknownTags)
				if why == nil {
					continue
				}
				names = append(names, kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}.String())
				if cause == nil {
					cause = why
				}
			}
		}
	}
	return names, cause
}

// unsavedTails describes the followers that wait with a truncation.
func (r *Report) unsavedTails(list func([]string) string) []string {
	names, cause := r.logsWith(extension.UnsavedTail)
	if names == nil {
		return nil
	}
	return []string{fmt.Sprintf("It can't follow the leader of %s, because it must first save records that the leader lacks. They may have been committed. "+
		"The cause for %s: %s. Free that space, or remove the other cause. The replica then goes on by itself.", list(names), names[0], cause)}
}

// uncleanable describes the logs whose compaction an error has stopped, with the first one's cause.
func (r *Report) uncleanable(list func([]string) string) []string {
	names, cause := r.logsWith(extension.UncleanableLog)
	if names == nil {
		return nil
	}
	return []string{fmt.Sprintf("It can't compact %s. Such a log grows without limit. The cause for %s: %s. Remove the cause, and restart the broker.", list(names), names[0], cause)}
}

// lacks reports whether the broker has described its directories without a log of the partition.
func (r *Report) lacks(p kafka.TopicPartition) bool {
	_, stored := r.Sizes[p]
	return len(r.Dirs) > 0 && !stored
}

// unserved returns the partitions that a broker leads without a log, also at the second sample. An
// only replica stays the leader if its log is offline.
func (x *Diagnosis) unserved(id kafka.BrokerID) (names []string) {
	for i := range x.Partitions {
		p := &x.Partitions[i]
		if p.Leader != id {
			continue
		}
		if _, answered := x.probes[id].ends[1][KeyOf(p.ID)]; !answered && x.Reports[id].lacks(KeyOf(p.ID)) {
			names = append(names, p.ID.String())
		}
	}
	return names
}

// damage describes the damaged records of a broker.
func (x *Diagnosis) damage(id kafka.BrokerID) (lines []string) {
	for _, d := range x.Reports[id].Damage() {
		subject := fmt.Sprintf("The offsets %s of %v", d.Offsets(), d.Partition)
		switch {
		case d.Lost:
			lines = append(lines, fmt.Sprintf("%s are lost: this broker's copy is damaged, and %s. Restore the segment from a backup, or let readers go on with `%s`.",
				subject, d.Why, d.SkipCommand(d.Partition))+AfterSkip(d.Partition.Topic))
		case d.Missing:
			lines = append(lines, subject+" are missing on this broker. "+x.wayOut(d))
		case d.OldGap:
			p, _ := x.Partition(d.Partition)
			lines = append(lines, subject+" are a gap in this broker's log. "+x.oldGap(d, p))
		case d.Skipped:
			lines = append(lines, fmt.Sprintf("%s have a gap on this broker, which readers skip. Another replica has records in the gap, but they can't be copied: %s. "+
				"To get them, wait until a replica without a gap is the leader. Then stop this node, move the partition's directory out of its log directory, and start the node.", subject, d.Why))
		case d.Why == "":
			lines = append(lines, subject+" are damaged on this broker, and are being repaired.")
		default:
			p, _ := x.Partition(d.Partition)
			lines = append(lines, strings.TrimSpace(fmt.Sprintf("%s are damaged on this broker, and not repaired yet: %s. %s", subject, d.Why, x.retireAdvice(d, p))))
		}
	}
	return lines
}

// repairAdvice says what lets a repair go on.
func (x *Diagnosis) repairAdvice(d Damage, p safety.Partition) string {
	retire := x.retireAdvice(d, p)
	switch {
	case d.Has(repair.NoSpace):
		return "The repair needs free space. Enlarge the disk, or move replicas away from it."
	case retire != "":
		return retire
	}
	return keepsTrying
}

const keepsTrying = "The broker keeps trying."

// oldGap explains the wait at an old gap, and says what ends it.
func (x *Diagnosis) oldGap(d Damage, p safety.Partition) string {
	advice := x.repairAdvice(d, p)
	if advice == keepsTrying {
		advice += " If that lasts, wait until a replica without a gap is the leader. Then stop this node, move the partition's directory out of its log directory, and start the node."
	}
	return fmt.Sprintf("Consumers wait there until it is filled, or until all replicas have answered that they lack it too. It is not filled yet: %s. %s", d.Why, advice)
}

// retireAdvice says how to end a repair's wait for stopped brokers. It returns "" for other waits.
func (x *Diagnosis) retireAdvice(d Damage, p safety.Partition) string {
	if !d.Has(repair.BrokerStopped) {
		return ""
	}
	var advice, commands []string
	for _, id := range p.Replicas {
		switch b, listed := x.Cluster.Broker(id); {
		case !listed: // an unregistered broker still counts while deletions are held
			advice = append(advice, fmt.Sprintf("The cluster doesn't list broker %d. Start it. If it will never return, "+
				"reassign the partition without it. That gives up the records that only it has.", id))
		case !b.Live:
			commands = append(commands, fmt.Sprintf("`highwater cluster unregister --bootstrap-server … --id %d --accept-loss`", id))
		}
	}
	if commands != nil {
		advice = append(advice, "Start all brokers of the partition. If one of them will never return, unregister it. "+
			"That gives up the records that only it has, in all partitions: "+strings.Join(commands, " or ")+". Then reassign its replicas.")
	}
	return strings.Join(advice, " ")
}

// wayOut says how a replica that lacks records gets them back, or its partition a leader.
func (x *Diagnosis) wayOut(d Damage) string {
	i := slices.IndexFunc(x.Partitions, func(p safety.Partition) bool { return KeyOf(p.ID) == d.Partition })
	if i >= 0 && x.Partitions[i].Leader != kafka.NoBroker {
		if d.Why == "" {
			return "They are being copied from another replica."
		}
		return fmt.Sprintf("They are not copied from another replica yet: %s. %s", d.Why, x.repairAdvice(d, x.Partitions[i]))
	}
	return awaitsBetterCopy(d)
}
