package maintain

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutDoctor = `Finds what is wrong with a cluster, and shows the evidence: brokers that are down or lag, full or failed disks,
damaged and lost records, offline and under-replicated partitions, stalled uploads, hanging transactions, refused certificates,
and a quorum without a leader. Changes nothing.

  highwater doctor --bootstrap-server HOST:PORT

The exit status is 0 if all is well, 1 if there are findings, and 2 if there is no answer.
Risks, such as a topic with one replica, are listed too, but are no findings.
`

// RunDoctor implements highwater doctor.
func RunDoctor(e *tool.Env) int { return runMaintenance(e, doctorCommand) }

func doctorCommand(m *maintenance) error {
	m.Is(tool.Reads | tool.NeedsNoArgs | tool.Advises)
	watch := m.Value("watch", "duration", "How long to watch replicas that lag.").Default("3s")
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
	x, err := clusterview.Reader{Links: m.Links}.Diagnose(interval, true)
	if x != nil && x.NoQuorum != nil {
		m.Env.Printf("No active controller answers, so leaders and ISRs may be outdated (%v).\n", x.NoQuorum)
		m.Env.Println("Start a majority of the controllers, if fewer run. A controller that has lost metadata doesn't vote until the others have elected a leader. If too few controllers still have their metadata to form a majority, see highwater help quorum-recover.")
		m.Env.Println("If a majority runs, but one of them has a new disk, the election waits for all the others. If those are lost for good, restart only the empty controllers, with highwater.quorum.await.all.voters.ms=0. Read highwater docs reference/quorum first.")
	}
	if err != nil {
		return err
	}
	if warning := x.Pair.ToolWarning(); warning != "" {
		m.Env.Println(warning)
	}
	for _, line := range (clusterview.Reader{Links: m.Links}).Recovery() {
		m.recovering = true
		m.Env.Println(line)
	}
	reader := clusterview.Reader{Links: m.Links}
	hanging, unchecked := reader.CheckTransactions(x, m.someOf)
	found := m.printDiagnosis(x, slices.Concat(reader.UnknownDefaults(), reader.OldClients(x.View), reader.RefusedStores(x.View), hanging)...)
	if unchecked != "" { // the transaction may just be running, so it fails no health check
		m.Env.Println(unchecked)
	}
	for _, n := range x.Risks() {
		m.Env.Printf("Risk: %s: %s. %s\n", n.Title, m.someOf(n.Names), n.Advice)
	}
	m.printLaggingGroups()
	if found || m.recovering || x.NoQuorum != nil {
		return tool.Exit(1)
	}
	m.Env.Println("All replicas and controllers are in sync.")
	return nil
}

// printDiagnosis reports whether it has found anything.
func (m *maintenance) printDiagnosis(x *clusterview.Diagnosis, more ...clusterview.Notice) (found bool) {
	states := map[clusterview.State][]string{}
	for _, p := range x.Partitions {
		if state := x.State(p); state != clusterview.Healthy {
			states[state] = append(states[state], p.ID.String())
		}
	}
	m.Env.Printf("Examined %s and %s.\n", tool.Many(len(x.Brokers), "broker"), tool.Many(len(x.Partitions), "partition"))
	for _, state := range slices.Sorted(maps.Keys(states)) {
		m.Env.Printf("%s: %s\n", state, m.someOf(states[state]))
	}
	if len(states[clusterview.Offline]) > 0 && !m.recovering {
		m.Env.Println(clusterview.OfflineAdvice)
		m.Env.Println(x.ElectionAdvice())
	}
	if lines := x.RackLines(); len(lines) > 0 {
		m.Env.Println("Racks:")
		m.printList(lines)
	}
	if lines := x.TierLines(); len(lines) > 0 {
		m.Env.Println("In tiered storage:")
		m.printList(lines)
	}
	if x.Pair != nil {
		m.Env.Println(x.Pair.Summary())
		m.printList(x.Pair.Findings())
		found = len(x.Pair.Findings()) > 0
	}
	for _, n := range slices.Concat(x.QuorumNotices(), x.SafeguardNotices(), more, x.TierNotices(), clusterview.Reader{Links: m.Links}.TryTiers(x.View)) {
		found = found || !n.Suspicion
		m.Env.Printf("%s: %s\n%s\n", n.Title, m.someOf(n.Names), n.Advice)
	}
	if lines := x.LossLines(); len(lines) > 0 {
		found = true
		m.section(clusterview.LossTitle+":", lines)
		m.Env.Println(clusterview.LossAdvice)
	}
	for _, v := range x.Voters {
		if !v.Live {
			found = true
			m.Env.Printf("Controller %d is not in sync with the active controller %d.\n", v.ID, x.Quorum.LeaderID)
		}
	}
	for _, f := range x.Findings(m.someOf) {
		found = true
		if f.Lagging > 0 {
			m.Env.Printf("Broker %d has %s out of sync:\n", f.Broker, tool.Many(f.Lagging, "replica"))
		} else {
			m.Env.Printf("Broker %d needs attention:\n", f.Broker)
		}
		m.printList(f.Lines)
	}
	if x.Incomplete != nil && (!found || client.Denied(x.Incomplete)) { // other reasons repeat a finding
		m.Env.Printf("Not everything could be examined: %v.\n", x.Incomplete)
	}
	return found || x.Incomplete != nil
}
