package clusterview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/loss"
)

// Loss is a range of records that was given up without a command, and that nobody has acknowledged.
type Loss struct {
	loss.Loss // with the earliest time, and without files
	// Entries has what each broker has reported of it.
	Entries map[kafka.BrokerID][]loss.Loss
}

// The words around a list of losses.
const (
	LossTitle  = "Records were lost"
	LossAdvice = "Tell the users of these topics, and see highwater docs runbooks/records-lost for the ways to get records back. " +
		"Each line stays until you acknowledge it, or its records would have expired. `highwater acknowledge-loss --bootstrap-server … --all` acknowledges all."
	// RemovalAdvice goes with the lines of LossLinesOf.
	RemovalAdvice = "A broker's report of lost records and its saved files go with it. Before you remove it for good, " +
		"get the records back with `highwater recover-records` if you need them, and then run `highwater acknowledge-loss`. " +
		"Losses in an offline log directory can't be acknowledged, so save what you can of its files. " +
		"They hold up no command once the broker is stopped, but first drain it, and ask `highwater safe stop`. " +
		"See highwater docs runbooks/records-lost."
)

// Losses puts together the brokers' entries about the same offsets. They ascend by partition.
func (v *View) Losses() (all []Loss) {
	type key struct {
		topic       kafka.TopicID
		partition   int32
		first, last kafka.Offset
		cause       loss.Cause
	}
	index := map[key]int{}
	for _, id := range slices.Sorted(maps.Keys(v.Reports)) {
		for _, e := range v.Reports[id].losses {
			k := key{e.TopicID, e.Partition, e.First, e.Last, e.Cause}
			if _, known := index[k]; !known {
				index[k] = len(all)
				all = append(all, Loss{e, map[kafka.BrokerID][]loss.Loss{}})
			}
			l := &all[index[k]]
			l.UnixMilli, l.Files, l.Entries[id] = min(l.UnixMilli, e.UnixMilli), nil, append(l.Entries[id], e)
		}
	}
	slices.SortStableFunc(all, func(a, b Loss) int {
		return cmp.Or(a.TopicPartition().Compare(b.TopicPartition()), cmp.Compare(a.First, b.First))
	})
	return all
}

// Text says what was lost, when, why, and where a copy may be.
func (l Loss) Text() string {
	var brokers, copies []string
	for _, id := range slices.Sorted(maps.Keys(l.Entries)) {
		brokers = append(brokers, fmt.Sprint(id))
		for _, e := range l.Entries[id] {
			if len(e.Files) > 0 {
				copies = append(copies, fmt.Sprintf(" Broker %d may have some of them in %s.", id, strings.Join(e.Files, ", ")))
			}
		}
	}
	where := "broker " + brokers[0]
	if len(brokers) > 1 {
		where = "brokers " + strings.Join(brokers, ", ")
	}
	if l.Cause == loss.Unlisted {
		return fmt.Sprintf("Further records, on %s: %s.", where, l.Cause.Text())
	}
	return fmt.Sprintf("The offsets %s of %v, on %s at %s: %s.%s", l.Offsets(), l.TopicPartition(), where, l.Time().Format(time.RFC3339), l.Cause.Text(), strings.Join(copies, ""))
}

// LossLines describes each loss, with the command that acknowledges it.
func (v *View) LossLines() (lines []string) {
	for _, l := range v.Losses() {
		options := fmt.Sprintf("--topic %s --partition %d --offsets %s", l.Topic, l.Partition, l.Offsets())
		if l.Cause == loss.Unlisted {
			options = "--all"
		}
		lines = append(lines, fmt.Sprintf("%s Acknowledge it with `highwater acknowledge-loss --bootstrap-server … %s`.", l.Text(), options))
	}
	return lines
}

// LossLinesOf is LossLines for what some brokers report.
func (v *View) LossLinesOf(ids ...kafka.BrokerID) []string {
	some := &View{Reports: maps.Clone(v.Reports)}
	maps.DeleteFunc(some.Reports, func(id kafka.BrokerID, _ *Report) bool { return !slices.Contains(ids, id) })
	return some.LossLines()
}

// LossesUnknown is the note on removing a broker that could not be asked. That is no reason to keep
// it, because it may be gone for good.
func LossesUnknown(id kafka.BrokerID, why string) string {
	return fmt.Sprintf("Broker %d could not be asked for lost records (%s). Look for .diverged and .aside files on its disks before you erase them.", id, why)
}

// AskLossLines is LossLinesOf without a view. It asks only that broker, and only once. A broker
// that is fenced or not registered has no lines. After an error they are unknown.
func (s Reader) AskLossLines(id kafka.BrokerID) ([]string, error) {
	addr, err := s.findBroker(id)
	if addr == "" {
		return nil, err
	}
	link, err := s.LinkTo(addr)
	if err != nil {
		return nil, err
	}
	resp, err := s.AskOnce(link, kmsg.NewPtrDescribeLogDirsRequest())
	if err != nil {
		return nil, err
	}
	dirs, r := resp.(*kmsg.DescribeLogDirsResponse), new(Report)
	if err := client.CodeError(dirs.ErrorCode, nil); err != nil {
		return nil, NeedsACL("Describe", err)
	}
	extension.Losses.GetJSON(&dirs.UnknownTags, &r.losses)
	return (&View{Reports: map[kafka.BrokerID]*Report{id: r}}).LossLines(), nil
}

// findBroker returns the address of an unfenced broker, or "". It doesn't retry, so that a command
// doesn't wait twice for a cluster that is down.
func (s Reader) findBroker(id kafka.BrokerID) (addr string, unanswered error) {
	for _, seed := range s.Admin.BootstrapNodes() {
		r, err := s.AskWithin(seed, kmsg.NewPtrDescribeClusterRequest(), 5*time.Second)
		if err == nil {
			err = client.ErrorOf(client.CodeError(r.(*kmsg.DescribeClusterResponse).ErrorCode, nil))
		}
		if err != nil {
			unanswered = fmt.Errorf("list the brokers: %w", err)
			continue
		}
		for _, b := range r.(*kmsg.DescribeClusterResponse).Brokers {
			if b.NodeID == int32(id) {
				return client.JoinAddress(b.Host, b.Port), nil
			}
		}
		return "", nil
	}
	return "", unanswered
}
