package maintain

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// maintenance is what safe, drain, balance, roll and doctor share. They use only Kafka's APIs and
// keep no state of their own, so they can be interrupted and repeated from any machine.
type maintenance struct {
	*tool.CommandLine
	*client.Links

	bootstrap, commandConfig, verbose *tool.Option
	yes, force, dryRun                *tool.Option // nil in commands that change nothing
	acceptOutage                      *tool.Option // nil except in drain, balance and roll

	accepted map[safety.Reason]bool // the outages that were printed

	reported time.Time // when progress last printed a line
	// resume tells the operator how to continue after an error or an interrupt.
	resume string
	// change says how far a command has come. drain, balance and roll print it for --json.
	change change

	// slowAnswers is for a command whose broker reads all logs before it answers. The search for a
	// broker that runs then has probeLimit as its timeout.
	slowAnswers bool
	probeLimit  time.Duration
}

// change is what the JSON of drain, balance and roll share. It is a public interface.
type change struct {
	State     changeState     `json:"state"`
	Reasons   []safety.Reason `json:"reasons"` // why it isn't safe, even if it was forced
	Unchecked []string        `json:"unchecked"`

	RackRisks         []safety.RackRisk `json:"rackRisks,omitempty"`
	VotersWithoutRack []kafka.BrokerID  `json:"votersWithoutRack,omitempty"`
}

type changeState string

const (
	notStarted  changeState = "not-started" // an error, or the answer no
	nothingToDo changeState = "nothing-to-do"
	refused     changeState = "refused"
	dryRun      changeState = "dry-run"
	incomplete  changeState = "incomplete"
	complete    changeState = "done"
)

const aboutJSONPlan = "Print the plan and the result as one JSON object, at the end. The text goes to standard error."

func newMaintenance(e *tool.Env) *maintenance {
	m := &maintenance{CommandLine: tool.NewCommandLine(e), change: change{State: notStarted}}
	m.TakesNumbers = true
	m.bootstrap = m.Value("bootstrap-server", "host:port,…", "REQUIRED: Brokers of the cluster. The default is $"+tool.ServersVariable+".")
	m.commandConfig = m.Value("command-config", "file", "Properties of the admin client, for example for TLS and SASL.")
	m.verbose = m.Flag("verbose", "Don't shorten long lists.")
	return m
}

// runMaintenance returns 0 for success, 1 for a no or a refusal, and 2 for an error.
func runMaintenance(e *tool.Env, run func(*maintenance) error) int {
	m := newMaintenance(e)
	err := run(m)
	if m.Links != nil {
		m.Close()
	}
	if err == nil {
		if m.change.State == incomplete {
			m.change.State = complete
		}
		return 0
	}
	s := tool.Exit(2)
	if e.Context.Err() != nil {
		s = e.Stopped()
		e.FailLine("Interrupted.")
	} else if !errors.As(err, &s) {
		e.FailLine("highwater %s: %v", e.Name, err)
	}
	if m.resume != "" && s != 0 {
		e.FailLine("%s", m.resume)
	}
	return int(s)
}

// addChangeOptions adds the options of commands that change the cluster. force says which refusals
// --force overrides, and what can then be lost.
func (m *maintenance) addChangeOptions(force string) {
	m.yes = m.Flag("yes", "Don't ask for confirmation.")
	m.force = m.Flag("force", force)
	m.dryRun = m.Flag("dry-run", "Show the plan and change nothing.")
}

func (m *maintenance) parseArgs(about string) error {
	if err := m.Parse(); err != nil {
		return fmt.Errorf("%w; --help lists the options", err)
	}
	return m.HelpOrVersion(about)
}

// connect fails at once if no bootstrap server answers.
func (m *maintenance) connect() error {
	servers, err := m.Get(m.bootstrap)
	if err != nil {
		return err
	}
	if servers == "" {
		return errors.New("name a broker, for example with --bootstrap-server " + tool.LocalBroker + tool.OrSetVariables)
	}
	props, err := m.BootstrapProps(m.commandConfig, "bootstrap.servers", servers)
	if err != nil {
		return fmt.Errorf("read --command-config: %w", err)
	}
	err = m.connectWith(props)
	if errors.Is(err, errNoBroker) {
		return fmt.Errorf("%w; check --bootstrap-server and, for TLS or SASL, --command-config", err)
	}
	return err
}

// connectOptions returns the connection of a command that is printed for the operator to copy.
// While there are default servers, an unset $CONNECT could send that command to another cluster.
func (m *maintenance) connectOptions() string {
	if os.Getenv(tool.ServersVariable) == "" {
		return "$CONNECT"
	}
	options := "--bootstrap-server " + tool.ShellWord(m.All(m.bootstrap)[0])
	for _, file := range m.All(m.commandConfig) {
		options += " --command-config " + tool.ShellWord(file)
	}
	return options
}

var errNoBroker = errors.New("no broker answers")

func (m *maintenance) connectWith(props []client.Property) error {
	if !client.HasProperty(props, "request.timeout.ms") && !client.HasProperty(props, "default.api.timeout.ms") {
		// A dead broker's session ends well within this time.
		request, all := "10000", "30000"
		if m.slowAnswers {
			request, all, m.probeLimit = "120000", "120000", 10*time.Second
		}
		props = append(props, client.Property{Key: "request.timeout.ms", Value: request}, client.Property{Key: "default.api.timeout.ms", Value: all})
	}
	// These commands expect nodes to be down, and say so themselves.
	a, err := client.NewAdmin(m.Env.Context, io.Discard, client.Local(props))
	if err != nil {
		for errors.Unwrap(err) != nil {
			err = errors.Unwrap(err)
		}
		return err
	}
	a.PlainTimeouts = true
	m.Links = client.NewLinks(a)
	for i, seed := range a.BootstrapNodes() {
		var r kmsg.Response
		if r, err = m.AskWithin(seed, kmsg.NewPtrDescribeClusterRequest(), m.probeLimit); err == nil {
			if r.(*kmsg.DescribeClusterResponse).ErrorCode == kerr.MismatchedEndpointType.Code {
				return errors.New("--bootstrap-server names a controller's listener; use the address of a broker")
			}
			a.StartAt(i)
			return nil
		}
	}
	servers := props[slices.IndexFunc(props, func(p client.Property) bool { return p.Key == "bootstrap.servers" })].Value
	return fmt.Errorf("%w at %s: %w", errNoBroker, servers, err)
}

// nodeIDs parses arguments such as "1 2" and "1,2".
func nodeIDs(args []string) (ids []kafka.BrokerID, err error) {
	for _, arg := range args {
		for word := range strings.SplitSeq(arg, ",") {
			n, err := strconv.ParseUint(word, 10, 31)
			if err != nil {
				return nil, fmt.Errorf("%q is not a node id; use the number in the node's node.id", word)
			}
			if !slices.Contains(ids, kafka.BrokerID(n)) {
				ids = append(ids, kafka.BrokerID(n))
			}
		}
	}
	return ids, nil
}

// checkTopicsExist returns an error if an option names a topic that the view lacks.
func checkTopicsExist(option string, topics []string, v *clusterview.View) error {
	for _, topic := range topics {
		if _, exists := v.Partition(kafka.TopicPartition{Topic: topic}); !exists {
			return fmt.Errorf("%s: topic %q does not exist; highwater topics --list has the names", option, topic)
		}
	}
	return nil
}

// printList prints indented lines: the first twenty, or all with --verbose.
func (m *maintenance) printList(lines []string) {
	for i, line := range lines {
		if i == 20 && !m.Has(m.verbose) {
			m.Env.Printf("  and %d more (--verbose lists them)\n", len(lines)-i)
			return
		}
		m.Env.Println("  " + line)
	}
}

// section prints a list with its title, unless it is empty.
func (m *maintenance) section(title string, lines []string) {
	if len(lines) > 0 {
		m.Env.Println(title)
		m.printList(lines)
	}
}

// someOf joins the first few names, or all with --verbose or --json.
func (m *maintenance) someOf(names []string) string {
	if len(names) > 1 && (m.Has(m.verbose) || m.Env.WantsJSON()) {
		return strings.Join(names, ", ")
	}
	return clusterview.FirstFew(names)
}

func (m *maintenance) printReasons(v safety.Verdict) {
	var lines []string
	for _, r := range v.Reasons {
		lines = append(lines, r.Text)
	}
	m.printList(lines)
}

func (m *maintenance) printUnchecked(v safety.Verdict) {
	if len(v.Unchecked) > 0 {
		m.Env.Println("Check this yourself:")
		m.printList(v.Unchecked)
	}
}

// continueStep is the next part of a plan that was permitted as a whole.
const continueStep = "continue"

// invalidStep returns an error if the step names something that doesn't exist.
func invalidStep(v safety.Verdict) error {
	for _, r := range v.Reasons {
		if r.Kind == safety.Invalid {
			return errors.New(r.Text)
		}
	}
	return nil
}

// noteRacks prints and reports what the loss of a rack would do to a plan.
func (m *maintenance) noteRacks(title string, v safety.Verdict) {
	m.change.RackRisks, m.change.VotersWithoutRack = v.RackRisks, v.VotersWithoutRack
	m.section(title, m.rackLines(v.RackRisks))
	m.printVotersWithoutRack(v.VotersWithoutRack)
}

// permit ends the command unless a plan is safe or forced, or its outages are accepted.
func (m *maintenance) permit(step string, v safety.Verdict) error {
	if step != continueStep && !v.Has(safety.Invalid) && !v.Has(safety.Impossible) {
		m.noteRacks("After that, the loss of a rack would hurt:", v)
	}
	return m.permitStep(step, v)
}

// permitStep is permit without the risks.
func (m *maintenance) permitStep(step string, v safety.Verdict) error {
	v = m.withoutAcceptedOutages(step, v)
	if step != continueStep {
		m.printUnchecked(v)
		for _, text := range v.Unchecked {
			if !slices.Contains(m.change.Unchecked, text) {
				m.change.Unchecked = append(m.change.Unchecked, text)
			}
		}
	}
	if err := invalidStep(v); err != nil || v.Safe {
		return err
	}
	m.change.Reasons = append(m.change.Reasons, v.Reasons...)
	if m.change.State == notStarted && (v.Has(safety.Impossible) || !m.Has(m.force)) {
		m.change.State = refused
	}
	if v.Has(safety.Impossible) {
		m.Env.Printf("It is not possible to %s:\n", step)
		m.printReasons(v)
		return tool.Exit(1)
	}
	m.Env.Printf("It is not safe to %s:\n", step)
	m.printReasons(v)
	if !m.Has(m.force) {
		m.printRefusal(v)
		return tool.Exit(1)
	}
	m.Env.Println("Accepted because of --force.")
	return nil
}

// confirm is the last step before a command changes the cluster.
func (m *maintenance) confirm() error {
	if m.Has(m.dryRun) {
		m.change.State = dryRun
		m.Env.Println("Nothing was changed (--dry-run).")
		return tool.Exit(0)
	}
	if !m.Has(m.yes) && !m.Env.Confirm() {
		m.Env.Println("Nothing was changed. In a script, use --yes.")
		return tool.Exit(1)
	}
	m.change.State = incomplete
	m.Env.Stoppable()
	m.Env.Flush()
	return nil
}

// progress prints a line, unless it has just printed one.
func (m *maintenance) progress(format string, args ...any) {
	if time.Since(m.reported) >= 3*time.Second {
		m.reported = time.Now()
		m.Env.Printf("  "+format+"\n", args...)
	}
}

// poll is like clusterview.Poll, and shows the output before each pause.
func (m *maintenance) poll(check func(waited time.Duration) (done bool, err error)) error {
	return clusterview.Poll(m.Env.Context, func(waited time.Duration) (bool, error) {
		defer m.Env.Flush()
		return check(waited)
	})
}

// clusterView adds what only these tools ask of a view.
type clusterView struct{ *clusterview.View }

// view waits for a view on which all nodes agree. Set aboutVoters if a voter is about to be taken
// away.
func (m *maintenance) view(aboutVoters bool) (*clusterView, error) {
	v, err := clusterview.Reader{Links: m.Links}.AwaitComplete(aboutVoters, func(reason error) {
		m.Env.Errorf("Waiting: %v", reason)
		m.Env.Flush()
	})
	return &clusterView{v}, err
}

// ofController names the node in the error of a call that a broker has forwarded.
func ofController(err error) error {
	if errors.Is(err, extension.ErrUnsupported) {
		return fmt.Errorf("the active controller: %w", err)
	}
	return err
}
