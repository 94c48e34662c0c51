package maintain

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutClients = `Lists who uses a cluster, busiest first. A client is a combination of client id, user and address.
Rates cover the last 10 to 20 seconds. A client that has gone shows for an hour. Changes nothing.

  highwater clients --bootstrap-server HOST:PORT
  highwater clients --bootstrap-server HOST:PORT --topic orders
  highwater clients --bootstrap-server HOST:PORT --refused --user shop

The exit status is 0 if all brokers have answered, 1 if some have, and 2 if none has.
`

// shownClients is the length of the table without --verbose.
const shownClients = 20

// RunClients implements highwater clients.
func RunClients(e *tool.Env) int { return runMaintenance(e, clientsCommand) }

func clientsCommand(m *maintenance) error {
	m.Is(tool.Reads | tool.NeedsNoArgs)
	asJSON := m.Flag("json", "Print all matching clients as JSON. Rates and totals of zero are left out.")
	q, brokers, err := m.parseClientsQuery()
	if err != nil {
		return err
	}
	if !m.Has(asJSON) && !m.Has(m.verbose) {
		q.Limit = shownClients
	}
	if err := m.connect(); err != nil {
		return err
	}
	if q.Refused {
		return m.listRefusals(q, m.Has(asJSON))
	}
	found, err := clusterview.Reader{Links: m.Links}.Clients(q, brokers...)
	if err != nil {
		return err
	}
	answered := slices.DeleteFunc(slices.Clone(found.Brokers), func(b clusterview.ClientSource) bool { return b.Error != "" })
	if m.Has(asJSON) {
		text, _ := json.MarshalIndent(found, "", "  ") // never fails for plain values
		m.Env.Println(tool.PrintableJSON(text))
	} else {
		if len(answered) > 0 {
			m.printClients(found, q.Topic != "")
		}
		m.printClientSources(found.Brokers)
	}
	switch len(answered) {
	case 0:
		return errors.New("no broker could answer")
	case len(found.Brokers):
		return nil
	}
	return tool.Exit(1)
}

func (m *maintenance) parseClientsQuery() (q activity.Query, ids []kafka.BrokerID, err error) {
	var brokers string
	filters := []struct {
		option *tool.Option
		value  *string
	}{
		{m.Value("topic", "name", "Only clients that write or read this topic."), &q.Topic},
		{m.Value("group", "name", "Only clients that are members of this group, or commit its offsets."), &q.Group},
		{m.Value("user", "name", "Only clients of this user, such as ann or User:ann."), &q.User},
		{m.Value("broker", "id,…", "Only the traffic of these brokers."), &brokers},
	}
	old := m.Flag("old", "Only clients with protocol versions that are refused, or that Kafka 4 would refuse.")
	followers := m.Flag("followers", "Also list the brokers that copy records.")
	refused := m.Flag("refused", "List failed logins and denied requests instead, with the command that would grant each request.")
	if err := m.parseArgs(aboutClients); err != nil {
		return q, nil, err
	}
	if len(m.Rest) > 0 {
		return q, nil, fmt.Errorf("unexpected argument %q; use --topic, --group, --user or --broker", m.Rest[0])
	}
	for _, f := range filters {
		if *f.value, err = m.Get(f.option); err != nil {
			return q, nil, err
		} else if *f.value == "" && m.Has(f.option) {
			return q, nil, errors.New("--topic, --group, --user and --broker can't be empty")
		}
	}
	q.Old, q.WithBrokers, q.Refused = m.Has(old), m.Has(followers), m.Has(refused)
	if otherFilters := q.Topic+q.Group+brokers != "" || q.Old || q.WithBrokers; q.Refused && otherFilters {
		return q, nil, errors.New("--refused has only the filter --user; leave out --topic, --group, --broker, --old and --followers")
	}
	ids, err = nodeIDs(strings.Fields(brokers))
	return q, ids, err
}

// printClients prints a row for each client, and below it what the client uses.
func (m *maintenance) printClients(found *clusterview.Clients, oneTopic bool) {
	if len(found.Clients) == 0 {
		m.Env.Println("No client matches.")
		return
	}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CLIENT-ID\tUSER\tADDRESS\tSOFTWARE\tBROKERS\tCONNECTIONS\tIN/S\tOUT/S\tREQUESTS/S\tERRORS/S\tTHROTTLED\tIDLE")
	for _, c := range found.Clients {
		rate, software := c.PerSecond, cmp.Or(strings.ReplaceAll(c.Software, " ", "/"), "-")
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\t%.1f\t%.1f\t%.0f ms/s\t%v\n",
			clusterview.Escaped(c.ClientID), clusterview.Escaped(c.User), c.Address, clusterview.Escaped(software),
			tool.JoinInts(c.Brokers, ","), c.Connections, clusterview.SizeText(int64(rate.BytesIn)), clusterview.SizeText(int64(rate.BytesOut)),
			rate.Requests, rate.Errors, rate.ThrottledMs, wholeSeconds(c.IdleMs))
	}
	_ = w.Flush() // a Builder never fails
	rows := strings.Split(table.String(), "\n")
	m.Env.Println(rows[0])
	for i, c := range found.Clients {
		m.Env.Println(rows[i+1])
		m.printUses("writes", c.Writes, oneTopic)
		m.printUses("reads", c.Reads, oneTopic)
		m.printUses("groups", c.Groups, false)
		m.printUses("old versions", c.OldVersions, false)
		m.printUses("refused versions", c.RefusedVersions, false)
		if c.OldPassword > 0 {
			m.Env.Printf("  old password: on %d of %d connections\n", c.OldPassword, c.Connections)
		}
		if c.LastError.Name != "" {
			m.printUses("last error", []activity.Use{c.LastError}, true)
		}
	}
	if found.Omitted > 0 {
		m.Env.Printf("and %d more (--verbose lists them)\n", found.Omitted)
	}
}

// printUses gives the age of a use without traffic if that is more than a minute, or withAge.
func (m *maintenance) printUses(title string, uses []activity.Use, withAge bool) {
	var names []string
	for _, u := range uses {
		name := clusterview.Escaped(u.Name)
		age := wholeSeconds(u.AgoMs)
		if u.BytesPerSecond > 0 {
			name += fmt.Sprintf(" (%s/s)", clusterview.SizeText(int64(u.BytesPerSecond)))
		} else if withAge || age > time.Minute {
			name += fmt.Sprintf(" (%v ago)", age)
		}
		names = append(names, name)
	}
	if names != nil {
		m.Env.Printf("  %s: %s\n", title, m.someOf(names))
	}
}

// printClientSources says what the list may lack.
func (m *maintenance) printClientSources(brokers []clusterview.ClientSource) {
	for _, b := range brokers {
		if gap := b.Gap(); gap != "" {
			m.Env.Println(tool.Printable(gap))
		}
	}
}

func wholeSeconds(millis int64) time.Duration { return duration.Millis(millis).Truncate(time.Second) }
