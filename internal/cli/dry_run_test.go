package cli

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// dryRuns has command lines, each with a part of its output. The test adds --dry-run. Words with @
// name clusters, and newDryWorld also gives the values for those in braces.
const dryRuns = `
consumer-groups @main --list --state --type => shop
consumer-groups @main --describe --group shop --offsets => orders
consumer-groups @main --describe --group shop --members =>
consumer-groups --validate-regex a.* => is valid
consumer-groups @main --delete --group shop => can't be used with
consumer-groups @main --delete --all-groups => can't be used with
consumer-groups @main --delete-offsets --group shop --topic orders => can't be used with
consumer-groups @main --reset-offsets --group shop --topic orders --to-earliest --execute => only accepts one
consumer-groups @main --reset-offsets --all-groups --all-topics --to-latest --export => orders,0,3
consumer-groups @main --reset-offsets --group shop --topic orders --to-offset 0 => NEW-OFFSET
consumer-groups @main --reset-offsets --group shop --topic orders --to-current => NEW-OFFSET
consumer-groups @main --reset-offsets --group shop --topic orders --shift-by 1 => NEW-OFFSET
consumer-groups @main --reset-offsets --group shop --topic orders --by-duration PT1H => NEW-OFFSET
consumer-groups @main --reset-offsets --group shop --topic orders --to-datetime 2020-01-01T00:00:00.000 => NEW-OFFSET
consumer-groups @main --reset-offsets --group shop --from-file {DIR}/offsets.csv => NEW-OFFSET

share-groups @main --list --state => workers
share-groups @main --describe --group workers --offsets => orders
share-groups @main --describe --group workers --members =>
share-groups @main --delete --group workers => can't be used with
share-groups @main --delete --all-groups => can't be used with
share-groups @main --delete-offsets --group workers --topic orders => can't be used with
share-groups @main --reset-offsets --group workers --topic orders --to-earliest --execute => only accepts one
share-groups @main --reset-offsets --group workers --all-topics --to-latest --export => orders,0,3
share-groups @main --reset-offsets --group workers --topic orders --to-offset 0 => NEW-OFFSET
share-groups @main --reset-offsets --group workers --topic orders --to-current => NEW-OFFSET
share-groups @main --reset-offsets --group workers --topic orders --to-datetime 2020-01-01T00:00:00.000 => NEW-OFFSET
share-groups @main --reset-offsets --group workers --from-file {DIR}/offsets.csv => NEW-OFFSET

streams-groups @main --list --state => Only Option [reset-offsets] accepts
streams-groups @main --describe --group app --offsets => Only Option [reset-offsets] accepts
streams-groups @main --describe --group app --members => Only Option [reset-offsets] accepts
streams-groups @main --describe --group app --topology => Only Option [reset-offsets] accepts
streams-groups @main --delete --all-groups --delete-all-internal-topics => Only Option [reset-offsets] accepts
streams-groups @main --delete-offsets --group shop --all-input-topics => Only Option [reset-offsets] accepts
streams-groups @main --reset-offsets --group shop --input-topic orders --to-earliest --execute => only accepts one
streams-groups @main --reset-offsets --group shop --input-topic orders --to-earliest --delete-internal-topic shop-a-changelog => [delete-internal-topic] takes
streams-groups @main --reset-offsets --group shop --input-topic orders --to-latest --export => orders,0,3
streams-groups @main --reset-offsets --group shop --input-topic orders --to-offset 0 => NEW-OFFSET
streams-groups @main --reset-offsets --group shop --input-topic orders --to-current => NEW-OFFSET
streams-groups @main --reset-offsets --group shop --input-topic orders --shift-by 1 => NEW-OFFSET
streams-groups @main --reset-offsets --group shop --input-topic orders --by-duration PT1H => NEW-OFFSET
streams-groups @main --reset-offsets --group shop --input-topic orders --to-datetime 2020-01-01T00:00:00.000 => NEW-OFFSET
streams-groups @main --reset-offsets --group shop --from-file {DIR}/offsets.csv => NEW-OFFSET

streams-application-reset @main --application-id shop --input-topics orders --to-earliest --force => [shop-a-changelog]
streams-application-reset @main --application-id shop --input-topics orders --to-latest --internal-topics shop-a-changelog => Done.
streams-application-reset @main --application-id shop --input-topics orders --to-offset 0 => Done.
streams-application-reset @main --application-id shop --input-topics orders --shift-by 1 => Done.
streams-application-reset @main --application-id shop --input-topics orders --by-duration PT1H => Done.
streams-application-reset @main --application-id shop --input-topics orders --to-datetime 2020-01-01T00:00:00.000 => Done.
streams-application-reset @main --application-id shop --input-topics orders --from-file {DIR}/offsets.csv => Done.
streams-application-reset @main --application-id shop --intermediate-topics orders => Done.
streams-application-reset @main --application-id shop --input-topics => requires an argument

features @main upgrade --feature share.version=2 => can be upgraded
features @main upgrade --release-version 4.3 => upgrade
features @main upgrade --metadata 4.3 => upgrade
features @main downgrade --feature transaction.version=1 --unsafe => can be downgraded
features @main downgrade --release-version 4.2 => downgrade
features @main downgrade --metadata 4.2 => downgrade
features @main disable --feature group.version --unsafe => can be disabled
metadata-quorum @main --command-config {DIR}/controller.properties add-controller => DRY RUN
metadata-quorum @main remove-controller --controller-id 1 --controller-directory-id AAAAAAAAAAAAAAAAAAAAAg --unregister => DRY RUN of unregistering

roll @main --yes --force --accept-outage orders --restart touch${IFS}{DIR}/{id} --pause 0s --lead-after 0s => Nothing was changed (--dry-run)
drain @main --yes --force --accept-outage orders 1 --parallel 1 => It is not possible
drain @main --yes 1 --undo => Nothing was changed (--dry-run)
balance @main --yes --force --parallel 1 --disable-rack-aware => nothing to do
balance @main --yes --leaders-only --exclude-broker 1 => nothing to do
balance @main --yes --topic orders --replication-factor 1 --accept-outage orders => nothing to do
drain @main --yes 1 --exclude-broker 7 => not a broker
apply @main --yes --force {DIR}/teams.yaml --prune shop --secrets {DIR} --update-passwords --strimzi-cluster main => Nothing was changed (--dry-run)
apply @main --yes {DIR}/teams.yaml --prune shop --node-user nobody => no such user has a password
undelete @main --list --topic-id AAAAAAAAAAAAAAAAAAAAAg => No deleted topics
undelete @main --yes --topic gone --force => Nothing was changed (--dry-run)
undelete @main --yes --topic gone --as back => Nothing was changed (--dry-run)
undelete @main --yes --topic gone --purge => Nothing was changed (--dry-run)
undelete @main --yes --topic gone --as => requires an argument
rewind-groups @main --yes --group shop --before {BETWEEN} => Nothing was changed (--dry-run)
recover-records @main --yes {DIR}/saved --print --include aborted => Nothing was written
recover-records @main --yes {DIR}/saved --write --force --topic orders --partition 0 --offsets 0-9 --to-topic found => Nothing was changed (--dry-run)
skip-lost @main --yes --force --topic orders --partition 0 --offsets 0-1 => Nothing was changed
acknowledge-loss @main --yes --topic orders --partition 0 --offsets 0-1 => Nothing was changed
acknowledge-loss @main --yes --all => Nothing was changed

backup run @main --store file://{DIR}/new --once --strict --topics orders --progress-topics orders => Nothing was written (--dry-run)
backup run @main --store file://{DIR}/store --full --exclude-topics clicks --interval 1s --check-every 1s --metrics-listener 127.0.0.1:0 => Nothing was written (--dry-run)
backup restore @empty --store file://{DIR}/store --yes --exclude-topics clicks --allow-wider-access --skip-lost --replication-factor 1 => Nothing was changed (--dry-run)
backup restore @main --store file://{DIR}/store --yes --topic orders --as copy --spool-dir {DIR}/spool --at {END} => Nothing was changed (--dry-run)
backup restore @main --store file://{DIR}/store --yes --topic orders --as copy --dropped => dropped
backup restore @main --store file://{DIR}/store --yes --topic orders --as copy --resume --point {POINT} => Nothing was changed (--dry-run)
backup expire --store file://{DIR}/store --keep 0s --keep-hourly 0s --keep-daily 0s --give-up clicks --skip-check => Would remove 1 point
backup upgrade --store file://{DIR}/store --yes => Nothing was changed (--dry-run)

standby follow @spare --yes --force --source {PRIMARY} --address {SPARE} --poll-offsets => It is not possible
standby follow @spare --yes --force --source {MIRROR} => Nothing was changed (--dry-run)
standby switch @standby --yes --force => Nothing was changed (--dry-run)
standby promote @standby --yes --force --leave-out orders => Nothing was changed (--dry-run)
standby rejoin @standby --yes --force --source {PRIMARY} => It is not possible
standby detach @standby --yes --force --leave-out orders => Nothing was changed (--dry-run)

tiered rebuild @main --config {DIR}/tiered.properties --yes --own-prefix --topic clicks --partition 0 --leave-out AAAAAAAAAAAAAAAAAAAAAg => no entry to write
tiered resume @main --config {DIR}/tiered.properties --yes --own-prefix --topic clicks --partition 0 --leave-out AAAAAAAAAAAAAAAAAAAAAg --offsets all --leader-epoch 0 --leave-groups => can't go on yet
tiered diverged @main --config {DIR}/tiered.properties --yes --own-prefix --topic clicks --partition 0 --leave-out AAAAAAAAAAAAAAAAAAAAAg --save {DIR}/diverged --release --leave-groups => keeps no records
tiered adopt @empty --config {DIR}/tiered.properties --yes --own-prefix --topic clicks --leave-out AAAAAAAAAAAAAAAAAAAAAg --topic-id {CLICKS} --partitions 1 --replication-factor 1 --leader-epoch 0:0 => Nothing was changed (--dry-run)
tiered take-over @main --config {DIR}/tiered.properties --yes => in the bucket so far
tiered take-over @main --config {DIR}/tiered.properties --yes --own-prefix --topic clicks --partition 0 --leave-out AAAAAAAAAAAAAAAAAAAAAg => for the whole bucket
tiered adopt @empty --config {DIR}/tiered.properties --yes --topic clicks --partition 0 => name one whole topic

mirror switch {DIR}/mm2.properties --yes --force --from A --to B --group shop => Nothing was changed (--dry-run)
mirror switch {DIR}/mm2.properties --yes --force --from A --to B --all-groups --source-lost => has no checkpoints
`

// neutralOptions choose no action. They say where a tool works, how fast, and what it prints.
var neutralOptions = strings.Fields(`-h --help --version --verbose --json --dry-run --timeout --throttle --parallelism
	--bootstrap-server --bootstrap-controller --command-config --config-file --cluster-id --encryption-key-file
	--s3-ca-file --s3-endpoint --s3-path-style --s3-region --s3-storage-class`)

// checkDryRunsComplete requires a line for each option of each command that has --dry-run. Any
// option may be an action.
func checkDryRunsComplete(t *testing.T) {
	for _, x := range tools() {
		u := x.usage()
		commands := u.Commands
		if commands == nil {
			commands = []tool.Usage{u}
		}
		for _, c := range commands {
			if option(c, "--dry-run") == nil && option(u, "--dry-run") == nil {
				continue
			}
			var tried []string
			for line := range strings.Lines(dryRuns) {
				command, _, _ := strings.Cut(line, "=>")
				if words := strings.Fields(command); slices.Index(words, x.Name) == 0 && slices.Contains(words, c.Name) {
					tried = append(tried, words...)
				}
			}
			if tried == nil {
				t.Errorf("dryRuns has no line for %s (%s)", x.Name, c.Name)
			}
			for _, o := range c.Options {
				if o.Names != nil && !slices.ContainsFunc(o.Names, func(n string) bool { return slices.Contains(tried, n) || slices.Contains(neutralOptions, n) }) {
					t.Errorf("dryRuns has no line for %s (%s) with %s", x.Name, c.Name, o.Names[0])
				}
			}
		}
	}
}

func TestDryRunChangesNothing(t *testing.T) {
	t.Parallel()
	checkDryRunsComplete(t)
	w := newDryWorld(t)
	before := w.state()
	for line := range strings.Lines(dryRuns) {
		command, want, found := strings.Cut(line, "=>")
		if !found {
			continue
		}
		if _, out := w.run(command + "--dry-run"); !strings.Contains(out, strings.TrimSpace(want)) {
			t.Errorf("%s printed\n%.1500s", line, out)
		}
		after := w.state()
		for _, part := range slices.Sorted(maps.Keys(after)) {
			if before[part] != after[part] {
				t.Errorf("%s has changed %s from %q to %q", command, part, before[part], after[part])
			}
		}
		if len(after) < len(before) {
			t.Errorf("%s has removed files", command)
		}
		before = after
	}
}

// dryWorld has something to change for most tools. It has no damage to repair, so the tests in
// test/tiered try the plans of skip-lost and tiered.
type dryWorld struct {
	t     *testing.T
	dir   string
	nodes []*clitest.Node
	pair  []*clitest.Node
	names []string // pairs of a placeholder in dryRuns and its value
}

func newDryWorld(t *testing.T) *dryWorld {
	const plugin = "io.aiven.kafka.tieredstorage."
	w := &dryWorld{t: t, dir: t.TempDir()}
	for _, dir := range []string{"bucket/.highwater", "saved/orders-0", "spool"} {
		must.Succeed(t, os.MkdirAll(filepath.Join(w.dir, dir), 0o755))
	}
	quiet := []string{"metadata.max.idle.interval.ms=0", "group.share.min.heartbeat.interval.ms=50", "group.share.heartbeat.interval.ms=50"}
	tiered := []string{"remote.log.storage.system.enable=true", "remote.log.storage.manager.class.name=" + plugin + "RemoteStorageManager",
		"rsm.config.storage.backend.class=" + plugin + "storage.filesystem.FileSystemStorage", "rsm.config.storage.root=" + w.dir + "/bucket",
		"rsm.config.chunk.size=4194304", "remote.log.manager.task.interval.ms=50",
		"rlmm.config.remote.log.metadata.topic.replication.factor=1", "rlmm.config.remote.log.metadata.topic.num.partitions=1"}
	main, empty := clitest.Start(t, slices.Concat(quiet, tiered)...), clitest.StartCluster(t, "empty-clusterAAAAAAAAA", 21, slices.Concat(quiet, tiered)...)
	primary, standby := clitest.StartCluster(t, "east-cluster-AAAAAAAAA", 31, quiet...), clitest.StartCluster(t, westID, 41, quiet...)
	spare, mirror := clitest.StartCluster(t, "spare-clusterAAAAAAAAA", 51, quiet...), clitest.StartCluster(t, "copy-cluster-AAAAAAAAA", 61, quiet...)
	w.nodes = []*clitest.Node{main, empty, spare, mirror}
	w.pair = []*clitest.Node{primary, standby}
	w.names = []string{"@main", "--bootstrap-server " + main.Addr, "@empty", "--bootstrap-server " + empty.Addr, "@spare", "--bootstrap-server " + spare.Addr,
		"@standby", "--bootstrap-server " + standby.Addr, "{PRIMARY}", primary.Addr, "{MIRROR}", mirror.Addr, "{SPARE}", spare.Addr, "{DIR}", w.dir}

	primary.Create("orders")
	order(standby, "follow", "--source", primary.Addr)
	w.await("standby switch @standby --dry-run", "Nothing was changed")

	mirror.Create("A.orders")
	main.Create("orders")
	main.Create("gone")
	main.Create("shop-a-changelog")
	main.Create("clicks", "remote.storage.enable=true", "segment.bytes=1048576")
	w.names = append(w.names, "{CLICKS}", main.Image().Topic("clicks").ID.String())
	w.await("producer-perf-test @main --topic clicks --num-records 2 --record-size 600000 --throughput -1", "2 records sent")
	w.await("verifiable-producer @main --topic orders --max-messages 3", `"acked":3`)
	w.await("consumer-groups @main --reset-offsets --group shop --topic orders --to-offset 0 --execute", "orders")
	w.await("share-groups @main --reset-offsets --group workers --topic orders --to-offset 1 --execute", "orders")
	w.names = append(w.names, "{BETWEEN}", time.Now().Format(time.RFC3339Nano))
	w.await("configs @main "+alterDefaults+"--add-config highwater.deleted.topics.retention.ms=86400000", "Completed")
	w.await("topics @main --delete --topic gone", "")
	w.await("undelete @main --list", "complete")
	w.await("get-offsets @main --topic clicks --time latest-tiered", "clicks:0:0")
	w.await("consumer-groups @main --reset-offsets --group shop --topic orders --to-offset 1 --execute", "orders")
	w.await("consumer-groups --bootstrap-server {MIRROR} --describe --group any", "") // the first question about a group creates __consumer_offsets
	for range 2 {
		w.await("backup run @main --store file://{DIR}/store --once", "")
	}
	w.names = append(w.names, "{END}", time.Now().Format(time.RFC3339Nano))
	_, points := w.run("backup list --store file://{DIR}/store --json")
	w.names = append(w.names, "{POINT}", regexp.MustCompile(`\d{8}T[\d.]+Z-\d+-[0-9a-f]+`).FindString(points))

	const node = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:9093\n" +
		"listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n"
	tooltest.WriteIn(t, w.dir, "tiered.properties", node+strings.Join(tiered, "\n"))
	tooltest.WriteIn(t, w.dir, "controller.properties", node+"log.dirs="+main.Dir)
	tooltest.WriteIn(t, w.dir, "teams.yaml", resource("KafkaTopic", "new", "")+resource("KafkaTopic", "orders", "partitions: 2, config: {retention.ms: 1}")+
		resource("KafkaUser", "shop", "quotas: {producerByteRate: 1000}"))
	tooltest.WriteIn(t, w.dir, "offsets.csv", "orders,0,2\n")
	tooltest.WriteIn(t, w.dir, "mm2.properties", "clusters=A,B\nA->B.enabled=true\nA.bootstrap.servers="+main.Addr+"\nB.bootstrap.servers="+mirror.Addr)
	tooltest.WriteIn(t, w.dir, "saved/orders-0/0.to-0.epoch-0.diverged", string(recordtest.Batch(t, recordtest.Plain(), 1000, "lost")))
	return w
}

func (w *dryWorld) run(command string) (status int, printed string) {
	w.t.Helper()
	words := strings.Fields(strings.NewReplacer(w.names...).Replace(command))
	x := lookup(words[0])
	status, out, errs := tooltest.Call(w.t, func(e *tool.Env) int {
		e.Name, e.Own = x.program(), x.Own
		return x.Run(e)
	}, words[1:]...)
	return status, out + errs
}

func (w *dryWorld) await(command, want string) {
	w.t.Helper()
	wait.For(w.t, command, func() error {
		if status, out := w.run(command); status != 0 || !strings.Contains(out, want) {
			return fmt.Errorf("status %d: %s", status, out)
		}
		return nil
	})
}

// state returns the sizes of the test's files and of all segments. A cluster writes every change
// to one of its logs. A pair also writes by itself, so only its roles count.
func (w *dryWorld) state() map[string]string {
	sizes := map[string]string{}
	add := func(dir, suffix string) {
		must.Succeed(w.t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, suffix) {
				return nil // a temporary file may have gone
			}
			if d.Name() == "highwater-owner" { // the brokers renew their heartbeats
				return fs.SkipDir
			}
			info, err := d.Info()
			if err == nil && (d.IsDir() || info.Size() > 0 || suffix == "") {
				sizes[path] = fmt.Sprint(info.Size())
			}
			return err
		}))
	}
	add(w.dir, "")
	for _, n := range w.nodes {
		add(n.Dir, ".log")
	}
	for _, n := range w.pair {
		s := pair.Of(n.Image())
		sizes[n.Addr] = fmt.Sprint(s.Role, s.Term, s.SwitchAttempt)
	}
	return sizes
}
