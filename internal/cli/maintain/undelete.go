package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/metadata/undeleteplan"
)

const aboutUndelete = `Brings a deleted topic back, with its records, offsets, configs and the groups' commits.

  highwater undelete --bootstrap-server HOST:PORT --list
  highwater undelete --bootstrap-server HOST:PORT --topic NAME [--as NAME]
  highwater undelete --bootstrap-server HOST:PORT --topic NAME --purge

A cluster keeps deleted topics only with highwater.deleted.topics.retention.ms.
It shows its plan and asks before it changes anything. The user needs Alter on the cluster.
`

// keptPatience is how long the tool waits for a broker that is in service, but doesn't answer or
// doesn't know a deletion yet. The value is a guess.
const keptPatience = 10 * time.Second

// RunUndelete implements highwater undelete.
func RunUndelete(e *tool.Env) int { return runMaintenance(e, undeleteCommand) }

type undeleter struct {
	*maintenance
	undeleteplan.Survey
	silent []string // why brokers have not reported
}

func undeleteCommand(m *maintenance) error {
	list := m.Flag("list", "Show the deleted topics that are kept.").Is(tool.Reads)
	topicOption := m.Value("topic", "name", "The deleted topic.").Is(0)
	idOption := m.Value("topic-id", "id", "Which one, if several topics of that name are kept.")
	asOption := m.Value("as", "name", "Restore it under this name.")
	purge := m.Flag("purge", "Erase it now.").Is(tool.Changes)
	m.addChangeOptions("Restore although a partition has no copy that is known to be complete. It then lacks the records that its copy lacks, or starts empty.")
	if err := m.parseArgs(aboutUndelete); err != nil {
		return err
	}
	topic, badTopic := m.Get(topicOption)
	id, badID := m.Get(idOption)
	as, badAs := m.Get(asOption)
	switch err := cmp.Or(badTopic, badID, badAs); {
	case err != nil:
		return err
	case len(m.Rest) > 0:
		return fmt.Errorf("unexpected argument %q; --help lists the options", m.Rest[0])
	case (m.Has(list) && (m.Has(purge) || m.Has(asOption))) || (m.Has(purge) && m.Has(asOption)):
		return errors.New("use only one of --list, --as and --purge")
	case !m.Has(list) && topic == "":
		return errors.New("name a topic with --topic; --list shows those that are kept")
	case m.Has(asOption) && kafka.CheckTopicName(as) != "":
		return errors.New("--as: " + kafka.CheckTopicName(as))
	case kafka.IsInternalTopic(as) || as == kafka.ClusterMetadataTopic:
		return fmt.Errorf("--as: %s is the name of an internal topic", as)
	}
	if err := m.connect(); err != nil {
		return err
	}
	u := &undeleter{maintenance: m}
	if err := u.read(topic); err != nil {
		return err
	}
	if m.Has(idOption) {
		u.Narrow(id)
	}
	f, err := u.Topic()
	switch {
	case m.Has(list):
		u.list()
		return nil
	case errors.Is(err, undeleteplan.ErrNotKept):
		u.Env.Printf("No such topic is kept: %s. --list shows those that are.\n", topic)
		u.printRetention()
		return tool.Exit(1)
	case err != nil:
		u.list()
		u.Env.Println("Several topics had this name. Choose one with --topic-id.")
		return tool.Exit(1)
	case m.Has(purge):
		return u.purge(f)
	}
	return u.restore(f, cmp.Or(as, topic))
}

// read asks all brokers for the kept topics of a name, or for all.
func (u *undeleter) read(name string) error {
	return u.poll(func(waited time.Duration) (bool, error) {
		c, err := u.Admin.DescribeCluster(true)
		if err != nil {
			return false, fmt.Errorf("list the brokers: %w", err)
		}
		var reports []undelete.Report
		settled := true
		u.silent = nil
		for _, b := range c.Brokers {
			r, err := u.report(b, name)
			if errors.Is(err, calls.ErrDenied) {
				return false, err
			} else if err != nil {
				u.silent = append(u.silent, fmt.Sprintf("broker %d: %v", b.NodeID, err))
				settled = settled && (b.IsFenced || errors.Is(err, extension.ErrUnsupported))
			} else {
				reports = append(reports, r)
			}
		}
		u.Survey = undeleteplan.NewSurvey(reports)
		done := (settled && u.Settled) || waited > keptPatience
		if done && reports == nil {
			return false, fmt.Errorf("no broker reports its kept topics; %s", u.someOf(u.silent))
		}
		return done, nil
	})
}

func (u *undeleter) report(b kmsg.DescribeClusterResponseBroker, name string) (undelete.Report, error) {
	if b.IsFenced {
		return undelete.Report{}, errors.New("it is down")
	}
	return calls.KeptTopics.Answer(u.ask(b.Host, b.Port, calls.KeptTopics.Request(undelete.Query{Name: name})))
}

func (u *undeleter) ask(host string, port int32, req kmsg.Request) (kmsg.Response, error) {
	link, err := u.LinkTo(client.JoinAddress(host, port))
	if err != nil {
		return nil, err
	}
	return u.AskOnce(link, req)
}

func moment(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func (u *undeleter) list() {
	if len(u.Topics) == 0 {
		u.Env.Println("No deleted topics are kept.")
		u.printRetention()
		return
	}
	var rows [][]string
	var tiered []string
	for _, f := range u.Topics {
		if f.Tiered() {
			tiered = append(tiered, f.Name)
		}
		state := "complete"
		if _, n := f.Plan(); n > 0 {
			state = tool.Many(n, "partition") + " incomplete"
		}
		rows = append(rows, []string{f.Name, f.ID.String(), moment(f.Deleted), moment(u.Until(f.Topic)), fmt.Sprint(len(f.Partitions)), fmt.Sprint(f.Bytes()), state})
	}
	tool.PrintTable(u.Env, []string{"TOPIC", "TOPIC-ID", "DELETED", "KEPT-UNTIL", "PARTITIONS", "BYTES", "STATE"}, rows)
	if tiered != nil {
		u.Env.Println("BYTES leaves out what these topics have in remote storage:")
		u.printList(tiered)
	}
	u.printSilent()
}

const justDeletedAdvice = "If a topic was deleted just now, act at once: its brokers have the files in TOPIC-N.*-delete for file.delete.delay.ms, by default a minute. " +
	"Copy those directories out of the log directories, and then read highwater docs fix/undelete."

func (u *undeleter) printRetention() {
	if u.Retention == 0 {
		u.Env.Printf("New deletions are final, because %s is not set, or is 0.\n", safeguard.KeepDeletedKey)
		u.Env.Println(justDeletedAdvice)
	}
}

func (u *undeleter) printSilent() {
	if u.silent != nil {
		u.Env.Println("These brokers have not reported their copies:")
		u.printList(u.silent)
	}
}

func (u *undeleter) purge(f *undelete.Found) error {
	u.Env.Printf("Plan: erase %s, deleted at %s, for good: %d bytes on all brokers, its configs and the groups' commits.\n", f.Name, moment(f.Deleted), f.Bytes())
	if f.Tiered() {
		u.Env.Println("Also erase all its records in remote storage, which are not counted in these bytes.")
	}
	u.printSilent()
	if u.silent != nil {
		u.Env.Println("They erase them when they return. One that has missed the deletion too renames them to -stray; remove those yourself.")
	}
	if err := u.send(undeleteplan.Purge(f)); err != nil {
		return err
	}
	u.Env.Printf("Purged %s.\n", f.Name)
	return nil
}

// send passes a command to the controller, once the operator has confirmed it.
func (u *undeleter) send(c undelete.Command) error {
	if err := u.confirm(); err != nil {
		return err
	}
	u.resume = "--list shows whether the topic is still kept. If so, repeat the command."
	if _, err := calls.Undelete.Answer(u.Admin.Controller("undelete", calls.Undelete.Request(c))); err != nil {
		return ofController(err)
	}
	u.resume = ""
	return nil
}
