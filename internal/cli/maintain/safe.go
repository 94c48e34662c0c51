package maintain

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

const safeSteps = `  highwater safe stop NODE…
  highwater safe stop --rack RACK
  highwater safe drain BROKER…
  highwater safe reassign FILE           (the JSON file of kafka-reassign-partitions)
  highwater safe remove-controller NODE
  highwater safe min-isr N [TOPIC…]      (min.insync.replicas; all topics if none is named)`

const aboutSafe = "Says whether a step is safe now, and whether the failure of one more node or rack after it would hurt. Changes nothing.\n\n" + safeSteps

const safeStatus = "\n\nThe exit status is 0 for yes, 1 for no, and 2 if there is no answer.\n"

var aboutSafeSteps = map[string]string{
	"stop": `Says whether all partitions stay writable, and the controllers keep their majority, if these nodes stop. Changes nothing.

  highwater safe stop 3 --bootstrap-server HOST:PORT && sudo systemctl stop highwater
  highwater safe stop --rack zone-a --bootstrap-server HOST:PORT`,
	"drain": `Says whether the other brokers can take all replicas of these brokers. Changes nothing.

  highwater safe drain 3 4 --bootstrap-server HOST:PORT`,
	"reassign": `Says whether the moves in a JSON file of kafka-reassign-partitions can end, fit on the disks, and keep their partitions
writable. Changes nothing.

  highwater safe reassign plan.json --bootstrap-server HOST:PORT`,
	"remove-controller": `Says whether the other voters have a majority without this one. Changes nothing.

  highwater safe remove-controller 3 --bootstrap-server HOST:PORT`,
	"min-isr": `Says whether the topics stay writable with this min.insync.replicas. Without names, it looks at all topics. Changes nothing.

  highwater safe min-isr 2 orders --bootstrap-server HOST:PORT`,
}

// RunSafe implements highwater safe.
func RunSafe(e *tool.Env) int { return runMaintenance(e, safeCommand) }

func safeCommand(m *maintenance) error {
	m.Is(tool.Reads)
	asJSON := m.Flag("json", "Print the answer as JSON.")
	run := func() error { return m.judgeStep(asJSON) }
	return m.Dispatch(aboutSafe+safeStatus,
		tool.Command{Name: "stop", Summary: "is it safe to stop nodes?", Run: run},
		tool.Command{Name: "drain", Summary: "is it safe to move all replicas away from brokers?", Run: run},
		tool.Command{Name: "reassign", Summary: "is it safe to execute a reassignment?", Run: run},
		tool.Command{Name: "remove-controller", Summary: "is it safe to remove a voter?", Run: run},
		tool.Command{Name: "min-isr", Summary: "is it safe to change min.insync.replicas?", Run: run})
}

func (m *maintenance) judgeStep(asJSON *tool.Option) error {
	var rack *tool.Option
	if m.Command == "stop" {
		rack = m.Value("rack", "name", "Stop all brokers and controllers with this broker.rack. Can be repeated.")
	}
	if err := m.parseArgs(aboutSafeSteps[m.Command] + safeStatus); err != nil {
		return err
	}
	step, err := parseSafeStep(append([]string{m.Command}, m.Rest...))
	if m.Has(rack) {
		step, err = parseRackStep(m.All(rack), m.Rest)
	}
	if err != nil {
		return err
	}
	if err := m.connect(); err != nil {
		return err
	}
	view, err := m.view(step.aboutVoters)
	if err != nil {
		return err
	}
	v := step.judge(&view.Cluster)
	if err := invalidStep(v); err != nil {
		return err
	}
	if m.Has(rack) {
		step.text += " (" + namedNodes("node", view.NodesIn(m.All(rack)...)) + ")"
		step.leaving = append(step.leaving, view.NodesIn(m.All(rack)...)...)
	}
	// A restart keeps the losses and their files, so they don't make the step unsafe.
	if lines := view.LossLinesOf(step.leaving...); len(lines) > 0 {
		v.Unchecked = slices.Concat(v.Unchecked, []string{clusterview.RemovalAdvice}, lines)
	}
	if !m.Has(asJSON) {
		m.printVerdict(step.text, v)
	} else if err := json.NewEncoder(m.Env.Stdout).Encode(v); err != nil {
		return err
	}
	if !v.Safe {
		return tool.Exit(1)
	}
	return nil
}

type safeStep struct {
	text        string
	aboutVoters bool
	leaving     []kafka.BrokerID // the step may be a part of their removal
	judge       func(*safety.Cluster) safety.Verdict
}

func parseSafeStep(words []string) (*safeStep, error) {
	usage := errors.New("ask one of these questions:\n" + safeSteps)
	if len(words) < 2 {
		return nil, usage
	}
	ids, badID := nodeIDs(words[1:])
	switch name := words[0]; {
	case name == "stop":
		return &safeStep{"stop " + namedNodes("node", ids), true, ids, func(c *safety.Cluster) safety.Verdict { return safety.Stop(c, ids...) }}, badID
	case name == "drain":
		return &safeStep{"drain " + namedNodes("broker", ids), false, ids, func(c *safety.Cluster) safety.Verdict { return safety.Drain(c, ids...) }}, badID
	case name == "remove-controller" && len(ids) <= 1:
		return &safeStep{"remove controller " + words[1], true, nil, func(c *safety.Cluster) safety.Verdict { return safety.RemoveController(c, ids[0]) }}, badID
	case name == "reassign" && len(words) == 2:
		moves, err := readMoveFile(words[1])
		return &safeStep{"reassign " + tool.Many(len(moves), "partition"), false, nil, func(c *safety.Cluster) safety.Verdict { return safety.Reassign(c, moves) }}, err
	case name == "min-isr":
		n, err := strconv.Atoi(words[1])
		if err != nil || n < 1 {
			return nil, fmt.Errorf("%q is not a number of replicas; write for example: min-isr 2 orders", words[1])
		}
		return &safeStep{"set min.insync.replicas=" + words[1], false, nil, func(c *safety.Cluster) safety.Verdict { return safety.SetMinISR(c, n, words[2:]...) }}, nil
	}
	return nil, usage
}

func parseRackStep(racks, nodes []string) (*safeStep, error) {
	ids, err := nodeIDs(nodes)
	text := tool.Plural("rack ", "racks ", len(racks)) + strings.Join(racks, ", ")
	if len(ids) > 0 {
		text = namedNodes("node", ids) + " and " + text
	}
	return &safeStep{"stop " + text, true, ids, func(c *safety.Cluster) safety.Verdict { return safety.StopRacks(c, racks, ids...) }}, err
}

func readMoveFile(path string) (moves []safety.Move, err error) {
	text, err := admin.ReadJSONFile(path)
	if err != nil {
		return nil, err
	}
	p, err := admin.ParsePlan(text)
	if err == nil {
		err = p.Check()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for i, k := range p.Partitions {
		moves = append(moves, safety.Move{Partition: kafka.TopicPartition{Topic: k.Topic, Partition: k.Partition}, Replicas: clusterview.ConvertIDs[kafka.BrokerID](p.Replicas[i])})
	}
	return moves, nil
}

// namedNodes returns "broker 1" or "brokers 1, 2".
func namedNodes(kind string, ids []kafka.BrokerID) string {
	return tool.Plural(kind, kind+"s", len(ids)) + " " + tool.JoinInts(ids, ", ")
}

func (m *maintenance) printVerdict(step string, v safety.Verdict) {
	if v.Safe {
		m.Env.Printf("Yes, it is safe to %s.\n", step)
	} else {
		m.Env.Printf("No, it is not safe to %s:\n", step)
		m.printReasons(v)
	}
	m.printUnchecked(v)
	var lines []string
	for _, r := range v.Risks {
		lines = append(lines, fmt.Sprintf("without node %d, %s", r.Node, m.harm(r.Quorum, r.Offline, r.NoWrites)))
	}
	lines = append(lines, m.rackLines(v.RackRisks)...)
	if len(lines) > 0 {
		m.Env.Println("After that, one more failure would hurt:")
		m.printList(lines[:len(v.Risks)])
		m.printList(lines[len(v.Risks):]) // many nodes must not hide the racks
	} else if v.Safe {
		m.Env.Println("After that, one more failure would not hurt.")
	}
	m.printVotersWithoutRack(v.VotersWithoutRack)
}

func (m *maintenance) harm(quorum bool, offline, noWrites []string) string {
	var harm []string
	if quorum {
		harm = append(harm, "the controllers would lose their majority")
	}
	if len(offline) > 0 {
		harm = append(harm, m.someOf(offline)+" would go offline")
	}
	if len(noWrites) > 0 {
		harm = append(harm, m.someOf(noWrites)+" would stop accepting writes")
	}
	return strings.Join(harm, "; ")
}

func (m *maintenance) rackLines(risks []safety.RackRisk) (lines []string) {
	for _, r := range risks {
		lines = append(lines, fmt.Sprintf("without rack %s, %s", tool.Printable(r.Rack), m.harm(r.Quorum, r.Offline, r.NoWrites)))
	}
	return lines
}

func (m *maintenance) printVotersWithoutRack(ids []kafka.BrokerID) {
	if len(ids) > 0 {
		m.Env.Printf("The loss of a rack was tried without counting %s, whose broker.rack is unknown.\n", namedNodes("controller", ids))
	}
}
