package maintain

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutAcknowledgeLoss = `Ends the report of records that brokers have given up without a command. highwater doctor names them.

  highwater acknowledge-loss --bootstrap-server HOST:PORT --topic orders --partition 0 --offsets 1300-1319
  highwater acknowledge-loss --bootstrap-server HOST:PORT --all

The offsets must be those that doctor has printed, so that a newer loss stays in the report.
The command lists what it acknowledges. It changes no log, and removes no .aside or .diverged file.
`

// RunAcknowledgeLoss implements highwater acknowledge-loss.
func RunAcknowledgeLoss(e *tool.Env) int { return runMaintenance(e, acknowledgeLossCommand) }

func acknowledgeLossCommand(m *maintenance) error {
	topic := m.Value("topic", "name", "The topic. With --all, only its losses are acknowledged.")
	partition := m.Value("partition", "number", "The partition.")
	offsets := m.Value("offsets", "first-last", "The offsets of the loss.")
	all := m.Flag("all", "Acknowledge all losses that are reported now.")
	m.yes = m.Flag("yes", "Don't ask for confirmation.")
	m.dryRun = m.Flag("dry-run", "Show what would be acknowledged, and change nothing.")
	if err := m.parseArgs(aboutAcknowledgeLoss); err != nil {
		return err
	}
	chosen, err := m.parseLosses(all, topic, partition, offsets)
	if err != nil {
		return err
	}
	if err := m.connect(); err != nil {
		return err
	}
	// A loss often comes with a broker that is down, so the command doesn't wait for all of them.
	view := new(clusterview.View)
	if err := (clusterview.Reader{Links: m.Links, Lenient: true}).ReadBrokers(view); err != nil {
		return err
	}
	losses := slices.DeleteFunc(view.Losses(), func(l clusterview.Loss) bool { return !chosen(l.Loss) })
	silent := slices.DeleteFunc(slices.Sorted(maps.Keys(view.Reports)), func(id kafka.BrokerID) bool { return len(view.Reports[id].Dirs) > 0 })
	if len(silent) == len(view.Reports) {
		return errors.New("no broker has described its log directories; one must run, and the user needs Alter on the cluster")
	}
	if len(silent) > 0 {
		m.Env.Printf("There is no answer from %s. If highwater doctor reports the loss again later, repeat the command.\n", namedNodes("broker", silent))
	}
	if len(losses) == 0 {
		m.Env.Println("No broker reports such a loss. Nothing was changed; highwater doctor lists the losses.")
		if m.Has(all) {
			return nil
		}
		return tool.Exit(1)
	}
	m.Env.Println("These losses will no longer be reported:")
	for _, l := range losses {
		m.Env.Println("  " + l.Text())
	}
	if err := m.confirm(); err != nil {
		return err
	}
	if err := m.acknowledge(view, losses); err != nil {
		return err
	}
	m.Env.Printf("Acknowledged %s of lost records.\n", tool.Many(len(losses), "range"))
	return nil
}

// parseLosses returns the filter for the losses that the options name.
func (m *maintenance) parseLosses(all, topic, partition, offsets *tool.Option) (func(loss.Loss) bool, error) {
	if !m.Has(all) {
		s, err := m.parseSkip(topic, partition, offsets)
		return func(l loss.Loss) bool {
			return l.Topic == s.Topic && l.Partition == s.Partition && l.First == s.First && l.Last == s.Last
		}, err
	}
	switch {
	case len(m.Rest) > 0:
		return nil, fmt.Errorf("unexpected argument %q; --help lists the options", m.Rest[0])
	case m.Has(partition) || m.Has(offsets):
		return nil, errors.New("use either --all, or --partition with --offsets")
	case !m.Has(topic):
		return func(loss.Loss) bool { return true }, nil
	}
	name, err := m.Get(topic)
	if err != nil || name == "" {
		return nil, errors.New("name one topic with --topic")
	}
	return func(l loss.Loss) bool { return l.Topic == name }, nil
}

// acknowledge lets each broker remove its entries of some losses. It goes on after an error.
func (m *maintenance) acknowledge(view *clusterview.View, losses []clusterview.Loss) (err error) {
	entries := map[kafka.BrokerID][]loss.Loss{}
	for _, l := range losses {
		for id, own := range l.Entries {
			for _, e := range own {
				e.Files = nil
				entries[id] = append(entries[id], e)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(entries)) {
		for some := range slices.Chunk(entries[id], loss.MaxEntries) {
			if failed := m.acknowledgeOn(view.Reports[id], some); failed != nil {
				err = errors.Join(err, fmt.Errorf("broker %d: %w", id, failed))
			}
		}
	}
	return err
}

func (m *maintenance) acknowledgeOn(broker *clusterview.Report, entries []loss.Loss) error {
	switch done, err := calls.AcknowledgeLoss.Ask(m.Over(broker.Link), loss.Acknowledgement{Losses: entries}); {
	case err != nil:
		return err
	case len(done.Losses) < len(entries):
		return errors.New("a loss has grown, expired or been acknowledged in the meantime; run highwater doctor again")
	}
	return nil
}
