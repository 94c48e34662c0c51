package maintain

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/saved"
	"github.com/highwater/highwater/internal/record"
)

const aboutRecoverRecords = `Lists the records in .diverged and .aside files, and writes the lost ones to a topic. It never changes the files.

  highwater recover-records --bootstrap-server HOST:PORT /var/lib/highwater/data
  highwater recover-records --bootstrap-server HOST:PORT /var/lib/highwater/data --topic orders --write

Name files or directories on this host. Each file must be in a directory with its partition's name, such as orders-0.
A record that is in several files counts once. Damaged batches, and records that consumers still get, are never written.
The user needs Read and DescribeConfigs on the topics, and Create, Write and DescribeConfigs on those that get the records.
The exit status is 1 for a refusal, and 2 for an error.
`

// RunRecoverRecords implements highwater recover-records.
func RunRecoverRecords(e *tool.Env) int { return runMaintenance(e, recoverRecordsCommand) }

type recoverer struct {
	*maintenance
	choice choice
	topics map[string]*topicFacts
}

// choice says which records the operator wants.
type choice struct {
	topic       string // "" for all
	partition   int32  // -1 for all
	first, last kafka.Offset
	verdicts    [saved.Verdicts]bool
}

func (c *choice) hasPartition(tp kafka.TopicPartition) bool {
	return (c.topic == "" || c.topic == tp.Topic) && (c.partition < 0 || c.partition == tp.Partition)
}

// savedPartition is a partition that has files.
type savedPartition struct {
	kafka.TopicPartition
	files  []*saved.File // only open during each
	log    *saved.Log
	counts [saved.Verdicts]int

	// These describe the chosen records.
	chosen, keyless int
	first, last     kafka.Offset
	largest         int
	oldest          int64
}

func recoverRecordsCommand(m *maintenance) error {
	m.Is(tool.Reads)
	topic := m.Value("topic", "name", "Only the records of this topic.")
	partition := m.Value("partition", "number", "Only those of this partition of --topic.")
	offsets := m.Value("offsets", "first-last", "Only those that had these offsets in --partition.")
	include := m.Value("include", "kinds", "Besides the lost records, choose these kinds, separated by commas: aborted, unknown, removed.").Split()
	show := m.Flag("print", "Print each chosen record.")
	write := m.Flag("write", "Write the chosen records of each topic to a new one, TOPIC"+recoveredSuffix+". It shows its plan, and asks.").Is(tool.Changes)
	to := m.Value("to-topic", "name", "With --write and --topic: write to this topic instead. It is created if it doesn't exist.")
	m.addChangeOptions("Write to a compacted topic, where the old records then replace newer values of their keys. Also write records that are older than the topic's retention.")
	if err := m.parseArgs(aboutRecoverRecords); err != nil {
		return err
	}
	r := &recoverer{maintenance: m, topics: map[string]*topicFacts{}}
	if err := errors.Join(r.parsePlace(topic, partition, offsets), r.parseKinds(m.All(include))); err != nil {
		return err
	}
	target, err := m.Get(to)
	if err != nil || (m.Has(to) && (target == "" || !m.Has(write) || !m.Has(topic))) {
		return errors.New("--to-topic takes one name, and needs --write and --topic")
	}
	partitions, err := r.findFiles(m.Rest)
	if err != nil {
		return err
	}
	if len(partitions) == 0 {
		m.Env.Println("Found no .diverged or .aside file of the chosen partitions in " + m.someOf(m.Rest) + ".")
		return nil
	}
	if err := m.connectToPrimary(); err != nil {
		return err
	}
	for _, p := range partitions {
		if err := r.examine(p, m.Has(show)); err != nil {
			return fmt.Errorf("compare the files of %v with its log: %w", p.TopicPartition, err)
		}
	}
	switch chosen := r.printCounts(partitions); {
	case chosen == 0:
		m.Env.Println("No record is chosen, so there is nothing to write.")
	case m.Has(write):
		return r.write(partitions, target)
	default:
		m.Env.Printf("Chosen: %s. Nothing was written; use --write for that.\n", tool.Many(chosen, "record"))
	}
	return nil
}

func (r *recoverer) parsePlace(topic, partition, offsets *tool.Option) (err error) {
	c := &r.choice
	c.partition, c.last = -1, math.MaxInt64
	if c.topic, err = r.Get(topic); err != nil || (r.Has(topic) && c.topic == "") {
		return errors.New("name one topic with --topic")
	}
	if r.Has(partition) {
		n, _, err := r.Int(partition)
		if err != nil || n < 0 || !r.Has(topic) {
			return errors.New("--partition takes one number, and needs --topic")
		}
		c.partition = int32(n)
	}
	if r.Has(offsets) {
		if !r.Has(partition) {
			return errors.New("--offsets needs --topic and --partition")
		}
		c.first, c.last, err = r.parseOffsets(offsets)
	}
	return err
}

func (r *recoverer) parseKinds(kinds []string) error {
	r.choice.verdicts[saved.Lost] = true
	optional := map[string]saved.Verdict{"aborted": saved.Aborted, "unknown": saved.Unknown, "removed": saved.Removed}
	for _, kind := range kinds {
		v, ok := optional[kind]
		if !ok {
			return fmt.Errorf("--include takes aborted, unknown and removed, but not %q", kind)
		}
		r.choice.verdicts[v] = true
	}
	return nil
}

// examine counts a partition's records.
func (r *recoverer) examine(p *savedPartition, show bool) error {
	t, err := r.describe(p.Topic)
	if err != nil {
		return err
	}
	if int(p.Partition) >= t.partitions {
		r.Env.Printf("This cluster has no partition %v, so its records count as removed.\n", p.TopicPartition)
		p.log = &saved.Log{Start: math.MaxInt64}
	} else {
		logs, err := r.logsOf(p.TopicPartition)
		if err != nil {
			return err
		}
		p.log = logs[p.TopicPartition]
		p.log.Compacted = t.compacted
	}
	p.first, p.oldest = math.MaxInt64, math.MaxInt64
	return r.each(p, func(rec *record.Record, v saved.Verdict) error {
		p.counts[v]++
		if !r.choice.verdicts[v] {
			return nil
		}
		p.noteChosen(rec)
		if show {
			r.Env.Printf("%v@%d %v %s key=%s value=%s\n", p.TopicPartition, rec.Offset, v, moment(rec.Timestamp), quoted(rec.Key), quoted(rec.Value))
		}
		return nil
	})
}

func (p *savedPartition) noteChosen(rec *record.Record) {
	p.chosen++
	p.first, p.last, p.largest = min(p.first, rec.Offset), rec.Offset, max(p.largest, rec.Size)
	if rec.Timestamp >= 0 {
		p.oldest = min(p.oldest, rec.Timestamp)
	}
	if rec.Key == nil {
		p.keyless++
	}
}

func quoted(b []byte) string {
	if b == nil {
		return "null"
	}
	return strconv.Quote(string(b))
}

// each calls f for the records at the chosen offsets.
func (r *recoverer) each(p *savedPartition, f func(*record.Record, saved.Verdict) error) error {
	for _, file := range p.files {
		content, err := os.Open(file.Path)
		if err != nil {
			return err
		}
		defer content.Close() //nolint:errcheck // only read
		file.Content = content
	}
	records, err := saved.NewPartition(p.files, p.log)
	if err != nil {
		return err
	}
	return records.Each(func(rec *record.Record, v saved.Verdict) error {
		if rec.Offset < r.choice.first || rec.Offset > r.choice.last {
			return r.Env.Context.Err()
		}
		return f(rec, v)
	})
}

func (r *recoverer) printCounts(partitions []*savedPartition) (chosen int) {
	headers := []string{"PARTITION", "FILES"}
	for v := range saved.Verdicts {
		headers = append(headers, strings.ToUpper(v.String()))
	}
	var rows [][]string
	var damaged, open []string
	for _, p := range partitions {
		row, offsets := []string{p.String(), strconv.Itoa(len(p.files))}, "-"
		for _, n := range p.counts {
			row = append(row, strconv.Itoa(n))
		}
		chosen += p.chosen
		if p.chosen > 0 {
			offsets = fmt.Sprintf("%d-%d", p.first, p.last)
		}
		rows = append(rows, append(row, offsets))
		for _, f := range p.files {
			if f.Damaged > 0 {
				damaged = append(damaged, fmt.Sprintf("%d bytes of %s", f.Damaged, f.Path))
			}
			if p.log.LastStable < p.log.End && p.log.LastStable <= f.End {
				open = append(open, f.Path)
			}
		}
	}
	tool.PrintTable(r.Env, append(headers, "CHOSEN-OFFSETS"), rows)
	r.section("Damaged batches are left out:", damaged)
	r.section("The log has an open transaction at or before the offsets of these files. More records may be lost once it has ended:", open)
	return chosen
}
