package serve_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// server is a formatted node that runs as under server-start.
type server struct {
	t         *testing.T
	dir, file string
	stop      func()
	output    string // of the last run that has ended
}

func newServer(t *testing.T, properties string) *server {
	s := &server{t: t, dir: t.TempDir()}
	s.file = tooltest.WriteIn(t, t.TempDir(), "server.properties", properties+"log.dirs="+s.dir+"\n")
	expectTool(t, 0, "", serve.RunStorage, "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", s.file)
	return s
}

func expectTool(t *testing.T, wantStatus int, want string, run func(*tool.Env) int, args ...string) {
	t.Helper()
	if status, out, errs := tooltest.Call(t, run, args...); status != wantStatus || !strings.Contains(out+errs, want) {
		t.Fatalf("%v: status %d: %s%s", args, status, out, errs)
	}
}

// tryStart returns "" once the node serves, or the error with which it has exited.
func (s *server) tryStart() (refusal string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	started, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		_, out, errs := tooltest.Call(s.t, func(e *tool.Env) int {
			e.Context = ctx
			return serve.RunNode(e, s.file, nil, func(*config.Broker) { close(started) })
		})
		s.output = out + errs
	}()
	s.stop = func() {
		cancel()
		<-ended
	}
	s.t.Cleanup(s.stop)
	select {
	case <-started:
		return ""
	case <-ended:
		return s.output
	}
}

func (s *server) start() {
	s.t.Helper()
	if refusal := s.tryStart(); refusal != "" {
		s.t.Fatal(refusal)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCluster formats two nodes. run starts them, creates topics, and stops them.
func newCluster(t *testing.T) (controller, broker *server, run func(topics ...string)) {
	ports, err := freeport.Find(2)
	noError(t, err)
	address := fmt.Sprint("127.0.0.1:", ports[1])
	common := fmt.Sprintf("controller.listener.names=CONTROLLER\ncontroller.quorum.voters=9@127.0.0.1:%d\n", ports[0])
	controller = newServer(t, common+fmt.Sprintf("process.roles=controller\nnode.id=9\nlisteners=CONTROLLER://127.0.0.1:%d\n", ports[0]))
	broker = newServer(t, common+"process.roles=broker\nnode.id=1\nlisteners=PLAINTEXT://"+address+"\n")
	return controller, broker, func(topics ...string) {
		controller.start()
		broker.start()
		for _, topic := range topics {
			expectTool(t, 0, "Created", admin.RunTopics, "--bootstrap-server", address, "--create", "--topic", topic)
			wait.For(t, "the partition", func() error {
				_, err := os.Stat(broker.dir + "/" + topic + "-0")
				return err
			})
		}
		broker.stop()
		controller.stop()
	}
}

// restoreController takes a controller back to before a broker has restarted and created topics.
func restoreController(t *testing.T, topics ...string) (broker *server) {
	controller, broker, run := newCluster(t)
	run("early")
	snapshot := t.TempDir()
	noError(t, os.CopyFS(snapshot, os.DirFS(controller.dir)))
	run(topics...)
	noError(t, os.RemoveAll(controller.dir))
	noError(t, os.Rename(snapshot, controller.dir))
	controller.start()
	return broker
}

func (s *server) expectFile(pattern string) {
	s.t.Helper()
	if found, err := filepath.Glob(s.dir + "/" + pattern); len(found) != 1 {
		s.t.Errorf("%s: found %v, %v", pattern, found, err)
	}
}

func TestBrokerRewindsByItself(t *testing.T) {
	broker := restoreController(t)
	broker.start()
	broker.expectFile("early-0")
	broker.expectFile("__cluster_metadata-0/*.diverged")
}

// TestMetadataRewind runs the command from a broker's message, and also its form for a whole log.
func TestMetadataRewind(t *testing.T) {
	for _, whole := range []bool{false, true} {
		broker := restoreController(t, "late")
		refusal := broker.tryStart()
		advice := regexp.MustCompile(`topic late.*restored.*highwater metadata-rewind --from (\d+) --to (\d+) (\S+)`).FindStringSubmatch(refusal)
		if advice == nil {
			t.Fatalf("the broker's start: %q", refusal)
		}
		broker.expectFile("late-0")
		from, to, dir, saved := advice[1], advice[2], advice[3], "__cluster_metadata-0/*.diverged"
		if whole {
			to, saved = "0", "__cluster_metadata-0.*-stray"
		}
		expectTool(t, 1, "ends at offset "+from, serve.RunMetadataRewind, "--from", from+"0", "--to", to, dir)
		expectTool(t, 1, "and not "+from, serve.RunMetadataRewind, "--from", from, "--to", from, dir)
		expectTool(t, 1, "find the metadata log", serve.RunMetadataRewind, "--from", from, "--to", to, t.TempDir())
		expectTool(t, 0, "Start the node", serve.RunMetadataRewind, "--from", from, "--to", to, dir)
		broker.start()
		expectTool(t, 1, "stop the node first", serve.RunMetadataRewind, "--from", from, "--to", to, dir)
		broker.expectFile("early-0")
		broker.expectFile("late-0.*-stray")
		broker.expectFile(saved)
		broker.stop()
	}
}

const firstSegment = "/__cluster_metadata-0/00000000000000000000.log"

// TestOnlyControllerAcceptsLoss damages the last batches of the only controller's log, and runs the
// command from its message.
func TestOnlyControllerAcceptsLoss(t *testing.T) {
	f := func(damage func(log []byte, intact int) []byte) {
		controller, broker, run := newCluster(t)
		run("early")
		intact, err := os.ReadFile(controller.dir + firstSegment)
		noError(t, err)
		run()
		log, err := os.ReadFile(controller.dir + firstSegment)
		noError(t, err)
		noError(t, os.WriteFile(controller.dir+firstSegment, damage(log, len(intact)), 0o644))
		if refusal := controller.tryStart(); !strings.Contains(refusal, "highwater metadata-rewind --accept-loss "+controller.dir) {
			t.Fatalf("the controller's start: %q", refusal)
		}
		expectTool(t, 1, "not the only voter", serve.RunMetadataRewind, "--accept-loss", broker.dir)
		expectTool(t, 0, "Start the node", serve.RunMetadataRewind, "--accept-loss", controller.dir)
		run("late")
		broker.expectFile("early-0")
	}
	f(func(log []byte, intact int) []byte { return log[:intact] })
	f(func(log []byte, intact int) []byte {
		log[intact+record.HeaderSize] ^= 1
		return log
	})
}

// TestOnlyControllerTakesBrokersCopy follows the advice for a log that is lost or damaged.
func TestOnlyControllerTakesBrokersCopy(t *testing.T) {
	for _, content := range []string{"", strings.Repeat("no batch", 100)} {
		controller, broker, run := newCluster(t)
		run("early")
		noError(t, os.WriteFile(controller.dir+firstSegment, []byte(content), 0o644))
		if refusal := controller.tryStart(); !strings.Contains(refusal, "highwater quorum-recover --force --lost none --controller FILE DIR") {
			t.Fatalf("the controller's start: %q", refusal)
		}
		expectTool(t, 0, "Done", serve.RunQuorumRecover, "--yes", "--force", "--lost", "none", "--controller", controller.file, broker.dir)
		run("late")
		broker.expectFile("early-0")
	}
}
