package groups

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
)

// This file chooses the offsets for kafka-streams-application-reset. Kafka's tool does that with a
// consumer, so its messages and edge cases differ from those of the group tools.

// resetTopics sets the offsets of the input and intermediate topics. It skips those that don't
// exist, and reports whether all do.
func (r *streamsReset) resetTopics() (allFound bool, err error) {
	input, intermediate := r.names(r.input), r.names(r.intermediate)
	if len(intermediate) > 0 {
		r.Env.Warnf("WARN: `--intermediate-topics` is deprecated and will be removed in a future release\n")
	}
	if len(input)+len(intermediate) == 0 {
		r.Env.Println("No input or intermediate topics specified. Skipping seek.")
		return true, nil
	}
	if len(input) > 0 {
		r.Env.Println("Reset-offsets for input topics " + javaList(input))
	}
	if len(intermediate) > 0 {
		r.Env.Println("Seek-to-end for intermediate topics " + javaList(intermediate))
	}
	allFound = true
	existing := func(names []string, kind, label string) (found []string) {
		var unknown []string
		for _, name := range names {
			if slices.Contains(r.topics, name) {
				found = append(found, name)
			} else {
				unknown = append(unknown, label+name)
			}
		}
		if len(unknown) > 0 {
			r.Env.Failf("Following %s topics are not found, skipping them\n%s\n", kind, strings.Join(unknown, "\n"))
			allFound = false
		}
		return found
	}
	input, intermediate = existing(input, "input", "Topic: "), existing(intermediate, "intermediate", "Topic:")
	if len(input)+len(intermediate) == 0 {
		return allFound, nil
	}
	intermediate = slices.DeleteFunc(intermediate, func(name string) bool { return slices.Contains(input, name) })
	return allFound, r.setOffsets(input, intermediate)
}

func (r *streamsReset) setOffsets(input, intermediate []string) error {
	consumer, err := client.NewConsumerConfig(r.props)
	if err != nil {
		return err
	}
	r.admin.ReadCommitted = consumer.Get("isolation.level") == "read_committed"
	inputKeys, badInput := r.partitionsOf(input)
	endKeys, badIntermediate := r.partitionsOf(intermediate)
	if err := cmp.Or(badInput, badIntermediate); err != nil {
		return err
	}
	offsets := map[kafka.TopicPartition]int64{}
	if len(inputKeys) > 0 {
		r.Env.Printf("Following input topics offsets will be reset to (for consumer group %s)\n", r.id)
		if offsets, err = r.inputOffsets(inputKeys, consumer); err != nil {
			return err
		}
		for _, k := range inputKeys {
			r.Env.Printf("Topic: %s Partition: %d Offset: %d\n", k.Topic, k.Partition, offsets[k])
		}
	}
	if len(endKeys) > 0 {
		r.Env.Printf("Following intermediate topics offsets will be reset to end (for consumer group %s)\n", r.id)
		for _, k := range endKeys {
			r.Env.Println("Topic: " + k.Topic)
		}
		ends, err := r.offsetsAt(endKeys, -1)
		if err != nil {
			return err
		}
		maps.Copy(offsets, ends)
	}
	if !r.Has(r.dryRun) {
		if err := r.admin.AlterGroupOffsets(r.id, offsets); err != nil {
			return err
		}
	}
	r.Env.Println("Done.")
	return nil
}

// partitionsOf returns the partitions of topics, in the order in which Kafka's tool prints them.
func (r *streamsReset) partitionsOf(topics []string) (keys []kafka.TopicPartition, err error) {
	described, err := r.admin.TopicPartitions(topics)
	for name, partitions := range described {
		for _, p := range partitions {
			keys = append(keys, kafka.TopicPartition{Topic: name, Partition: p.Partition})
		}
	}
	client.SortPartitions(keys)
	return client.JavaOrder(keys), err
}

// inputOffsets returns the offsets that the options choose.
func (r *streamsReset) inputOffsets(keys []kafka.TopicPartition, consumer *clientconf.Config) (map[kafka.TopicPartition]int64, error) {
	switch {
	case r.Has(r.toLatest):
		return r.offsetsAt(keys, -1)
	case r.Has(r.toOffset):
		n, _, err := r.Long(r.toOffset)
		if err != nil {
			return nil, err
		}
		return r.clamped(keys, func(kafka.TopicPartition) int64 { return n })
	case r.Has(r.shiftBy):
		shift, _, err := r.Long(r.shiftBy)
		if err != nil {
			return nil, err
		}
		at, err := r.positions(keys, consumer)
		if err != nil {
			return nil, err
		}
		return r.clamped(keys, func(k kafka.TopicPartition) int64 { return at[k] + shift })
	case r.Has(r.toDatetime):
		text, err := r.Get(r.toDatetime)
		if err != nil {
			return nil, err
		}
		at, err := dateTime(text)
		if err != nil {
			return nil, r.unreadable(err)
		}
		return r.offsetsSince(keys, at)
	case r.Has(r.byDuration):
		text, err := r.Get(r.byDuration)
		if err != nil {
			return nil, err
		}
		d, err := javaDuration(text)
		if err != nil {
			return nil, err
		}
		return r.offsetsSince(keys, time.Now().Add(-d))
	case r.Has(r.fromFile):
		plan, err := r.readPlan(keys)
		if err != nil {
			return nil, r.unreadable(err)
		}
		return r.clamped(keys, func(k kafka.TopicPartition) int64 { return plan[k] })
	}
	return r.offsetsAt(keys, -2)
}

// unreadable prints the line that precedes an error about a time or a file.
func (r *streamsReset) unreadable(err error) error {
	r.Env.Errorf("ERROR: Resetting offsets failed.")
	return err
}

// clamped returns the wanted offsets, moved into the range of their logs.
func (r *streamsReset) clamped(keys []kafka.TopicPartition, wanted func(kafka.TopicPartition) int64) (map[kafka.TopicPartition]int64, error) {
	starts, err := r.offsetsAt(keys, -2)
	if err != nil {
		return nil, err
	}
	out, err := r.offsetsAt(keys, -1)
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		switch n := wanted(k); {
		case n >= out[k]:
			r.Env.Printf("New offset (%d) is higher than latest offset. Value will be set to %d\n", n, out[k])
		case n <= starts[k]:
			r.Env.Printf("New offset (%d) is lower than earliest offset. Value will be set to %d\n", n, starts[k])
			out[k] = starts[k]
		default:
			out[k] = n
		}
	}
	return out, nil
}

// positions returns where a consumer of the group would start: at the committed offsets, or else
// where auto.offset.reset says.
func (r *streamsReset) positions(keys []kafka.TopicPartition, consumer *clientconf.Config) (map[kafka.TopicPartition]int64, error) {
	committed, err := r.admin.GroupOffsets(r.id, true)
	if err != nil {
		return nil, err
	}
	fresh := slices.DeleteFunc(slices.Clone(keys), func(k kafka.TopicPartition) bool { _, ok := committed[k]; return ok })
	if len(fresh) > 0 && strings.EqualFold(consumer.Get("auto.offset.reset"), "none") {
		return nil, client.NoOffsetError(fresh)
	}
	out, _, err := r.offsetsOrEnds(fresh, consumer.ResetTime())
	if err != nil {
		return nil, err
	}
	for k, c := range committed {
		out[k] = c.Offset
	}
	return out, nil
}

// offsetsSince implements --to-datetime and --by-duration.
func (r *streamsReset) offsetsSince(keys []kafka.TopicPartition, at time.Time) (map[kafka.TopicPartition]int64, error) {
	if ms := at.UnixMilli(); ms < 0 { // negative timestamps have special meanings
		return nil, client.IllegalArgument(fmt.Sprintf("The target time for partition %s is %d. The target time cannot be negative.", keys[0], ms))
	}
	out, none, err := r.offsetsOrEnds(keys, at.UnixMilli())
	for _, k := range none {
		r.Env.Printf("Partition %d from topic %s is empty, without a committed record. Falling back to latest known offset.\n", k.Partition, k.Topic)
	}
	return out, err
}

// readPlan reads --from-file, which must have exactly the given partitions.
func (r *streamsReset) readPlan(keys []kafka.TopicPartition) (map[kafka.TopicPartition]int64, error) {
	path, err := r.Get(r.fromFile)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &client.JavaError{Class: "java.io.IOException", Text: "Unable to read file " + path}
	case err != nil:
		return nil, err
	case len(text) == 0:
		return nil, &client.JavaError{Class: "java.text.ParseException", Text: "Error parsing reset plan CSV file. It is empty,"}
	}
	rows, err := parseOffsetRows(path, text, []string{r.id})
	if err != nil {
		return nil, err
	}
	plan := map[kafka.TopicPartition]int64{}
	for _, row := range rows {
		switch {
		case row.group != r.id:
			return nil, tool.LineError(path, row.line, fmt.Errorf("the line is about group %q, not about %q", row.group, r.id))
		case !slices.Contains(keys, row.TopicPartition):
			return nil, tool.LineError(path, row.line, fmt.Errorf("%v is not a partition of --input-topics", row.TopicPartition))
		}
		plan[row.TopicPartition] = row.offset
	}
	for _, k := range keys {
		if _, ok := plan[k]; !ok {
			return nil, client.IllegalArgument(fmt.Sprintf("%s has no offset for %v; add a line for each partition of --input-topics", path, k))
		}
	}
	return plan, nil
}
