package maintain

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

const aboutDoctor = `Finds what is wrong with a cluster, and shows the evidence: brokers that are down or lag, full or failed disks,
damaged and lost records, offline and under-replicated partitions, stalled uploads, hanging transactions, refused certificates,
and a quorum without a leader. Changes nothing.

  highwater doctor --bootstrap-server HOST:PORT

The exit status is 0 if all is well, 1 if there are findings, and 2 if there is no answer.
Risks, such as a topic with one replica, are listed too, but are no findings.
`

// checkup is doctor's answer. Its JSON form is a public interface, except for the sentences.
type checkup struct {
	Healthy    bool          `json:"healthy"` // it is complete, and no item is a finding
	Brokers    int           `json:"brokers"`
	Partitions int           `json:"partitions"`
	Items      []checkupItem `json:"items"`

	examined bool
	preface  int // the number of items that are printed before the counts
}

type checkupItem struct {
	Level   level           `json:"level"`
	Kind    string          `json:"kind"`
	Node    *kafka.BrokerID `json:"node,omitzero"`
	Title   string          `json:"title"`
	Names   []string        `json:"names"`
	Details []string        `json:"details"`
	Advice  string          `json:"advice"`

	repeats bool // it adds nothing to the other findings, so the text leaves it out
}

type level string

const (
	levelFinding level = "finding" // it makes the status 1
	levelState   level = "state"   // partitions that aren't healthy; a finding gives the cause
	levelRisk    level = "risk"
	levelNote    level = "note"
)

func (c *checkup) add(item checkupItem) { c.Items = append(c.Items, item) }

// addList adds an item unless it has no details.
func (c *checkup) addList(l level, kind, title string, details []string, advice string) {
	if len(details) > 0 {
		c.add(checkupItem{Level: l, Kind: kind, Title: title, Details: details, Advice: advice})
	}
}

func (c *checkup) addNotices(kind string, notices []clusterview.Notice) {
	for _, n := range notices {
		l := levelFinding
		if n.Suspicion {
			l = levelNote
		}
		c.add(checkupItem{Level: l, Kind: kind, Title: n.Title, Names: n.Names, Advice: n.Advice})
	}
}

func hasFinding(items []checkupItem) bool {
	return slices.ContainsFunc(items, func(item checkupItem) bool { return item.Level == levelFinding })
}

var stateKinds = map[clusterview.State]string{
	clusterview.Copying: "copying", clusterview.UnderReplicated: "under-replicated", clusterview.RefusingWrites: "refusing-writes", clusterview.Offline: "offline",
	clusterview.Unknown: "unknown",
}

const noQuorumAdvice = "Start a majority of the controllers, if fewer run. A controller that has lost metadata doesn't vote until the others have elected a leader. If too few controllers still have their metadata to form a majority, see highwater help quorum-recover.\n" +
	"If a majority runs, but one of them has a new disk, the election waits for all the others. If those are lost for good, restart only the empty controllers, with highwater.quorum.await.all.voters.ms=0. Read highwater docs runbooks/quorum-lost first."

// RunDoctor implements highwater doctor.
func RunDoctor(e *tool.Env) int { return runMaintenance(e, doctorCommand) }

func doctorCommand(m *maintenance) error {
	m.Is(tool.Reads | tool.NeedsNoArgs | tool.Advises)
	watch := m.Value("watch", "duration", "How long to watch replicas that lag.").Default("3s")
	m.JSONFlag("Print one JSON object.")
	if err := m.parseArgs(aboutDoctor); err != nil {
		return err
	}
	if len(m.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; the command examines the whole cluster", m.Rest[0])
	}
	interval, err := m.Duration(watch)
	if err != nil || interval <= 0 {
		return errors.New("--watch needs one duration with a unit, such as 10s")
	}
	if err := m.connect(); err != nil {
		return err
	}
	var c checkup
	err = m.examine(&c, interval)
	c.Healthy = err == nil && !hasFinding(c.Items)
	if err != nil && len(c.Items) == 0 {
		return err
	}
	m.Env.Result(c, func() { m.printCheckup(&c) })
	if err == nil && !c.Healthy {
		return tool.Exit(1)
	}
	return err
}

// examine fills c. After an error, it has what was known before.
func (m *maintenance) examine(c *checkup, watch time.Duration) error {
	reader := clusterview.Reader{Links: m.Links}
	x, err := reader.Diagnose(watch, true)
	if x != nil && x.NoQuorum != nil {
		c.add(checkupItem{Level: levelFinding, Kind: "no-quorum", Advice: noQuorumAdvice,
			Title: fmt.Sprintf("No active controller answers, so leaders and ISRs may be outdated (%v).", x.NoQuorum)})
	}
	if err != nil {
		return err
	}
	if warning := x.Pair.ToolWarning(); warning != "" {
		c.add(checkupItem{Level: levelNote, Kind: "standby", Title: warning})
	}
	recovery := reader.Recovery()
	if len(recovery) > 0 {
		c.add(checkupItem{Level: levelFinding, Kind: "recovery", Title: recovery[0], Advice: strings.Join(recovery[1:], "\n")})
	}
	hanging, unchecked := reader.CheckTransactions(x, m.someOf)
	m.addDiagnosis(c, x, len(recovery) > 0, func() {
		c.addNotices("config", reader.UnknownDefaults())
		c.addNotices("rule", reader.RuleNotices(x.View))
		c.addNotices("old-clients", reader.OldClients(x.View))
		c.addNotices("certificate", reader.RefusedStores(x.View))
		c.addNotices("transaction", hanging)
	})
	if unchecked != "" { // the transaction may just be running, so it fails no health check
		c.add(checkupItem{Level: levelNote, Kind: "transaction", Title: unchecked})
	}
	for _, n := range x.Risks() {
		c.add(checkupItem{Level: levelRisk, Kind: "risk", Title: n.Title, Names: n.Names, Advice: n.Advice})
	}
	m.addLaggingGroups(c)
	return nil
}

// addDiagnosis adds what x shows. It calls addMore at the place of further notices. recovering says
// that partitions wait after the recovery of a quorum, which has its own advice.
func (m *maintenance) addDiagnosis(c *checkup, x *clusterview.Diagnosis, recovering bool, addMore func()) {
	c.Brokers, c.Partitions, c.examined, c.preface = len(x.Brokers), len(x.Partitions), true, len(c.Items)
	states := map[clusterview.State][]string{}
	for _, p := range x.Partitions {
		if state := x.State(p); state != clusterview.Healthy {
			states[state] = append(states[state], p.ID.String())
		}
	}
	for _, state := range slices.Sorted(maps.Keys(states)) {
		c.add(checkupItem{Level: levelState, Kind: stateKinds[state], Title: string(state), Names: states[state]})
	}
	// A leader that only doesn't answer here is no reason for an unclean election.
	leaderless := func(p safety.Partition) bool { return x.ListedState(p) == clusterview.Offline }
	if slices.ContainsFunc(x.Partitions, leaderless) && !recovering {
		c.add(checkupItem{Level: levelNote, Kind: "election", Title: clusterview.OfflineAdvice, Advice: x.ElectionAdvice()})
	}
	c.addList(levelNote, "racks", "Racks:", x.RackLines(), "")
	c.addList(levelNote, "tiered", "In tiered storage:", x.TierLines(), "")
	if x.Pair != nil {
		item := checkupItem{Level: levelNote, Kind: "standby", Title: x.Pair.Summary(), Details: x.Pair.Findings()}
		if len(item.Details) > 0 {
			item.Level = levelFinding
		}
		c.add(item)
	}
	c.addNotices("quorum", x.QuorumNotices())
	c.addNotices("safeguard", x.SafeguardNotices())
	addMore()
	c.addNotices("tiered", slices.Concat(x.TierNotices(), clusterview.Reader{Links: m.Links}.TryTiers(x.View)))
	c.addList(levelFinding, "loss", clusterview.LossTitle+":", x.LossLines(), clusterview.LossAdvice)
	for _, v := range x.Voters {
		if !v.Live {
			c.add(checkupItem{Level: levelFinding, Kind: "controller", Node: &v.ID, Advice: x.NewDiskAdvice(v.ID),
				Title: fmt.Sprintf("Controller %d is not in sync with the active controller %d.", v.ID, x.Quorum.LeaderID)})
		}
	}
	for _, f := range x.Findings(m.someOf) {
		title := fmt.Sprintf("Broker %d needs attention:", f.Broker)
		if f.Lagging > 0 {
			title = fmt.Sprintf("Broker %d has %s out of sync:", f.Broker, tool.Many(f.Lagging, "replica"))
		}
		c.add(checkupItem{Level: levelFinding, Kind: "broker", Node: &f.Broker, Title: title, Details: f.Lines})
	}
	if x.Incomplete != nil {
		c.add(checkupItem{Level: levelFinding, Kind: "incomplete", Title: fmt.Sprintf("Not everything could be examined: %v.", x.Incomplete),
			repeats: hasFinding(c.Items[c.preface:]) && !client.Denied(x.Incomplete)})
	}
}

func (m *maintenance) printCheckup(c *checkup) {
	m.printItems(c.Items[:c.preface])
	if c.examined {
		m.Env.Printf("Examined %s and %s.\n", tool.Many(c.Brokers, "broker"), tool.Many(c.Partitions, "partition"))
	}
	m.printItems(c.Items[c.preface:])
	if c.Healthy {
		m.Env.Println("All replicas and controllers are in sync.")
	}
}

func (m *maintenance) printItems(items []checkupItem) {
	for _, item := range items {
		head := item.Title
		if len(item.Names) > 0 {
			head += ": " + m.someOf(item.Names)
		}
		switch {
		case item.repeats:
		case item.Level == levelRisk:
			m.Env.Printf("Risk: %s. %s\n", head, item.Advice)
		default:
			m.Env.Println(head)
			m.printList(item.Details)
			if item.Advice != "" {
				m.Env.Println(item.Advice)
			}
		}
	}
}
