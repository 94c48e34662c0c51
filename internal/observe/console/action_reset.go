package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

// resetRow is the plan for one partition. The page sends these rows back, so that a reset does
// exactly what the user has seen.
type resetRow struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // -1 if the group has no position there
	To        int64  `json:"to"`
	// Skipped counts the offsets between them that the log still has. It is negative for those that
	// are read again.
	Skipped int64 `json:"skipped"`
	// MaySkip takes its place if From is unknown. It counts the offsets before To.
	MaySkip int64 `json:"maySkip,omitempty"`
}

func (r resetRow) key() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: r.Topic, Partition: r.Partition}
}

// stoppedGroup returns a group without members, and its positions in all partitions of its topics.
// Those that are unknown are kafka.NoOffset.
func stoppedGroup(l *layout, id string) (*clusterview.Group, map[kafka.TopicPartition]int64, error) {
	groups, err := l.ReadGroups(lag.Query{Groups: []string{id}, WithPartitions: true})
	if err != nil {
		return nil, nil, err
	} else if len(groups.All) == 0 {
		return nil, nil, errors.New(cmp.Or(strings.Join(groups.Missing, " "), "there is no such group, or your ACLs hide it"))
	}
	g, offsets, topics := groups.All[0], map[kafka.TopicPartition]int64{}, []string{}
	if g.State != "Empty" {
		return nil, nil, refuse(http.StatusConflict, "the group has members; stop its consumers first")
	}
	if g.Err != nil {
		return nil, nil, fmt.Errorf("some offsets of the group could not be read: %s", whyUnknown(g.Err))
	}
	for _, key := range client.SortedPartitions(g.Positions) {
		offsets[key], topics = g.Positions[key].Offset, append(topics, key.Topic)
	}
	own, err := l.layout(slices.Compact(topics))
	if err != nil {
		return nil, nil, err
	}
	for key := range own.leaders {
		if _, placed := offsets[key]; !placed {
			offsets[key] = kafka.NoOffset
		}
	}
	return g, offsets, nil
}

// planReset covers the topics that the group reads. An empty topic and a negative partition mean
// all. A shift leaves out the partitions without a position.
func planReset(k *connection, s *step) (any, error) {
	l, err := k.layout(nil)
	if err != nil {
		return nil, err
	}
	g, offsets, err := stoppedGroup(l, s.Group)
	if err != nil {
		return nil, err
	}
	keys := slices.DeleteFunc(client.SortedPartitions(offsets), func(p kafka.TopicPartition) bool {
		chosen := (s.Topic == "" || p.Topic == s.Topic) && (s.Partition < 0 || p.Partition == s.Partition)
		return !chosen || (s.To == "shift" && offsets[p] < 0)
	})
	if len(keys) == 0 {
		return nil, errors.New("the group has no offset in these partitions")
	}
	starts, ends := l.offsets(keys, earliest), l.offsets(keys, latest)
	targets := map[kafka.TopicPartition]int64{}
	switch s.To {
	case "earliest":
		targets = starts
	case "latest":
		targets = ends
	case "time":
		targets = l.offsetsAtTime(keys, max(s.Number, 0), ends)
	case "offset":
		for _, key := range keys {
			targets[key] = s.Number
		}
	case "shift":
		for _, key := range keys {
			targets[key] = offsets[key] + min(s.Number, ends[key]-offsets[key]) // so it can't overflow
		}
	default:
		return nil, refuse(http.StatusBadRequest, "to must be earliest, latest, time, offset or shift")
	}
	var rows []resetRow
	for _, key := range keys {
		target, answered := targets[key]
		if !answered || known(starts, key) == nil || known(ends, key) == nil {
			return nil, fmt.Errorf("no leader has told the offsets of %s; try again, or choose other partitions", key)
		}
		inLog := func(offset int64) int64 { return min(max(offset, starts[key]), ends[key]) }
		row := resetRow{Topic: key.Topic, Partition: key.Partition, From: offsets[key], To: inLog(target)}
		switch at := g.Positions[key]; {
		case row.From < 0:
			row.MaySkip = row.To - starts[key]
		case g.Type == "share" && at.Unread != nil: // it may have finished later records too
			end := ends[key]
			if at.Verdict != nil {
				end = at.Verdict.HighWatermark
			}
			row.Skipped = sharesSkipped(inLog(row.From), row.To, inLog(end-*at.Unread), *at.Unread)
		default:
			row.Skipped = row.To - inLog(row.From)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// sharesSkipped is resetRow.Skipped for a share group. even is the target at which as many records
// wait as now. Any move beyond the position skips an unfinished record, even if more are read
// again; the result is then the most that it can skip.
func sharesSkipped(from, to, even, unread int64) int64 {
	if most := min(to-from, unread); most > 0 {
		return max(most, to-even)
	}
	return to - even
}

func resetOffsets(k *connection, s *step) (string, error) {
	l, err := k.layout([]string{})
	if err != nil {
		return "", err
	}
	g, offsets, err := stoppedGroup(l, s.Group)
	if err != nil {
		return "", err
	}
	targets := map[kafka.TopicPartition]int64{}
	for _, row := range s.Offsets {
		if now, exists := offsets[row.key()]; !exists || now != row.From {
			return "", refuse(http.StatusConflict, "the offset in %s has changed since the plan was made, so nothing was reset", row.key())
		}
		targets[row.key()] = row.To
	}
	return fmt.Sprintf("Reset the offsets of %s.", g.ID), k.change(func() error {
		if g.Type == "share" {
			return resetShareOffsets(l, g, targets)
		}
		return k.Admin.AlterGroupOffsets(g.ID, targets)
	})
}

func resetShareOffsets(l *layout, g *clusterview.Group, targets map[kafka.TopicPartition]int64) error {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: g.ID}
	client.ByTopic(client.SortedPartitions(targets), func(topic string, partitions []int32) {
		t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
		for _, n := range partitions {
			offset := targets[kafka.TopicPartition{Topic: topic, Partition: n}]
			t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: n, StartOffset: offset})
		}
		req.Topics = append(req.Topics, t)
	})
	resp, err := ask[*kmsg.AlterShareGroupOffsetsResponse](l.connection, l.links[g.Coordinator], req)
	if err != nil {
		return err
	}
	err = codeError(resp.ErrorCode, resp.ErrorMessage)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, codeError(p.ErrorCode, p.ErrorMessage))
		}
	}
	return err
}
