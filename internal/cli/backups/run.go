package backups

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/backup/capture"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/observe/logging"
)

const aboutRun = `Copies a cluster of Highwater or Kafka to a store, and completes a point every minute. It goes on where the last run ended.

  highwater backup run --store file:///mnt/backup --bootstrap-server east:9092 --once
  highwater backup run --store s3://backups/east --bootstrap-server east:9092 --encryption-key-file backup.key --metrics-listener :9406

It only reads from the cluster, and deletes nothing in the store. Without --once it runs until it gets SIGTERM or SIGINT.
Its client id is highwater-backup by default. It aims at less than 256 MB of memory, unless GOMEMLIMIT sets another aim.

The options for topics can be repeated, and an exclusion wins. An expression must match the whole name: write 'orders-.*',
not orders-*. New topics that match are copied too. If --topics matches no topic at all, that is an error.

With --once or --dry-run the exit status is 1 if partitions are behind, or if an entry of --topics or --progress-topics
matches nothing. It is 2 for an error, also if a check of the objects fails after the point is stored.
`

// running is highwater backup run.
type running struct {
	*command
	source           *brokers
	options          capture.Options
	include, exclude patterns
	progressTopics   patterns
	listener         *config.HTTP // nil without metrics
	dryRun, strict   bool
	log              *slog.Logger
}

func runCommand(c *command) error {
	r := &running{command: c, source: newBrokers(c, "Brokers of the cluster to back up.")}
	if err := r.readOptions(); err != nil {
		return err
	}
	place, store, err := c.findStore()
	if err != nil {
		return err
	}
	if err := r.source.reach(); err != nil {
		return err
	}
	if err := r.checkCluster(store); err != nil {
		return err
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	log, o := r.log, &r.options
	network := r.source.newNetwork("")
	o.Store, o.Network, o.Connections, o.Bootstrap = store, network, network.Connections, r.source.bootstrap
	o.Progress, o.Parallelism, o.RequestInto = r.progressTopics.match, c.parallelism, network.RequestInto
	o.Run, o.Log, o.Topics = hex.EncodeToString(id[:]), log, topicFilter(r.include, r.exclude)
	o.NeedsTopic = len(r.include) > 0

	if bucket, ok := place.Bucket.(*objstore.S3); ok {
		bucket.LogAccess(log)
	}

	isNew := errors.Is(place.CheckExists(), backuploop.ErrNoStore)
	if r.dryRun {
		if err := c.printAccess(place); err != nil {
			return err
		}
		if isNew {
			place.AssumeEmpty()
			o.Store.Bucket = place.Bucket
		}
		return r.preview()
	}
	if err := place.Create(); err != nil {
		return fmt.Errorf("prepare the store: %w", err)
	}
	if isNew {
		c.Env.Printf("Created a new store in %s.\n", c.text(c.where.url))
	}
	return r.copy(log)
}

// checkCluster lets --cluster-id name the store's cluster after its standby has taken over. The run
// itself refuses every other successor.
func (r *running) checkCluster(store archive.Options) error {
	wanted := r.text(r.where.cluster)
	if wanted == "" || wanted == r.source.clusterID {
		return nil
	}
	clusters, _ := archive.Clusters(r.ctx, store) // the mismatch is the likelier mistake
	if slices.Equal(clusters, []string{wanted}) {
		return nil
	}
	return fmt.Errorf("--cluster-id is %s, but --bootstrap-server names cluster %s", wanted, r.source.clusterID)
}

func (r *running) readOptions() error {
	once := r.Flag("once", "Complete one point with everything that is committed now, and end.")
	strict := r.Flag("strict", "With --once: end with status 1 if the point lacks anything but the topics that were left out. The point is stored all the same.")
	interval := r.Value("interval", "duration", "The time between two points.").Default("1min")
	include := r.Value("topics", "name|regex,…", "Copy only these topics. Groups and transactions are always copied.")
	exclude := r.Value("exclude-topics", "name|regex,…", "Leave these topics out.")
	progress := r.Value("progress-topics", "name|regex,…", "Topics in which applications note their progress. In a point they are never ahead of other topics. Compacted topics needn't be named.")
	throttle := r.addThrottle()
	full := r.Flag("full", "Copy everything again, and use no older object. Use it once after verify has found damage. In a service's options it applies at each start.")
	check := r.Value("check-every", "duration", "Read all objects through this often, and copy the damaged ones again. The reads are spread over half of that time, except with --once. 0s turns it off. The default is 7d, and 0s with --once.")
	listener := r.Value("metrics-listener", "[host]:port", "Serve /metrics and /livez over HTTP, without TLS or a password.")
	dryRun := r.addDryRun("Show what a point would have and lack, and write nothing. It doesn't find out whether the store allows writes.")
	r.repeatable = []*tool.Option{include, exclude, progress}
	if err := r.parse(aboutRun); err != nil {
		return err
	}
	o := &r.options
	o.Once, o.Full, r.dryRun, r.strict = r.Has(once), r.Has(full), r.Has(dryRun), r.Has(strict)
	var bad [7]error
	o.Interval, bad[0] = valueOf(r.command, interval, parseDuration)
	o.BytesPerSecond, bad[1] = valueOf(r.command, throttle, parseRate)
	r.include, bad[2] = valueOf(r.command, include, parsePatterns)
	r.exclude, bad[3] = valueOf(r.command, exclude, parsePatterns)
	r.listener, bad[4] = valueOf(r.command, listener, parseListener)
	r.progressTopics, bad[5] = valueOf(r.command, progress, parsePatterns)
	o.CheckEvery, bad[6] = valueOf(r.command, check, parseKeep)
	if !r.Has(check) && !o.Once {
		o.CheckEvery = 7 * day
	}
	switch err := cmp.Or(bad[:]...); {
	case err != nil:
		return err
	case o.Interval < time.Millisecond:
		return errors.New("--interval must be positive; for a single point use --once")
	case r.strict && !o.Once:
		return errors.New("--strict needs --once")
	}
	r.log = r.newLog()
	return r.source.read(r.log)
}

// newLog gives a service a log like a node's. A command that ends prints its result instead, and
// only warnings go to standard error, which cron mails.
func (r *running) newLog() *slog.Logger {
	if r.options.Once || r.dryRun {
		return logging.New(r.Env.Stderr, r.Env.Flush, logging.NewLoggers(slog.LevelWarn))
	}
	return logging.New(r.Env.Stdout, r.Env.Flush, logging.NewLoggers(slog.LevelInfo))
}

func (r *running) preview() error {
	s, topics, err := capture.Preview(r.ctx, r.options)
	if err != nil {
		return err
	}
	r.Env.Printf("A point of cluster %s would have %s.\n", s.Cluster, sizeOf(s))
	r.section("It would copy:", topics)
	r.printLacks("It would lack:", s.Lacks)
	r.Env.Println("Nothing was written (--dry-run).")
	return r.judge(s)
}

func (r *running) copy(log *slog.Logger) error {
	o, m := r.options, newMetrics(r.options.Interval)
	m.checkEvery = o.CheckEvery
	if r.listener != nil {
		server, err := m.serve(*r.listener, log)
		if err != nil {
			return fmt.Errorf("--metrics-listener: %w", err)
		}
		defer server.Close()
		log.Info("serving metrics", "address", server.Addr())
	}
	memory := limitMemory()
	defer memory.release()
	checkPatterns := sync.OnceFunc(func() {
		for _, text := range slices.Concat(r.include.unmatched(), r.exclude.unmatched()) {
			log.Warn("an entry of --topics or --exclude-topics matches no topic that the login may see", "entry", text)
		}
		for _, text := range r.progressTopics.unmatched() {
			log.Warn("an entry of --progress-topics matches no topic that is copied", "entry", text)
		}
	})
	o.Resumed = m.point.Store
	o.Failed = func(error) { m.errors.Add(1) }
	o.Unread = func() { m.errors.Add(1) }
	o.Lost = func(objects int) { m.lost.Add(int64(objects)) }
	o.Checked = func(at time.Time) { m.checked.Store(at.Unix()) }
	var logged []backup.Lack
	o.Completed = func(s *backup.Summary) {
		m.completed(s)
		if !o.Once {
			r.logPoint(log, s, logged)
			logged = s.Lacks
			checkPatterns()
		}
	}
	o.Copied = func(bytes, offsetsBehind int64) {
		total := m.bytes.Add(bytes)
		m.lag.Store(offsetsBehind)
		memory.adjust()
		if o.Once {
			r.progress("%s copied, %d offsets left", clusterview.SizeText(total), offsetsBehind)
		}
	}

	if o.Once {
		r.Env.Stoppable()
	} else {
		r.Env.BecomeService()
	}
	r.Env.Flush()
	log.Info("started the backup", "version", tool.Version, "store", r.text(r.where.url), "encrypted", o.Store.Key != nil)
	err := capture.Run(r.ctx, o)
	if !o.Once && r.ctx.Err() != nil {
		log.Info("stopped the backup")
		return nil
	}
	if err != nil {
		return err
	}
	r.Env.Printf("Copied %s.\n", clusterview.SizeText(m.bytes.Load()))
	r.printPoint(m.point.Load())
	return r.judge(m.point.Load())
}

// logPoint warns only about the lacks that the previous point didn't have.
func (r *running) logPoint(log *slog.Logger, s *backup.Summary, previous []backup.Lack) {
	log.Info("completed a point", "point", s.ID, "partitions", s.Partitions, "lacks", len(s.Lacks))
	for _, l := range s.Lacks {
		same := func(p backup.Lack) bool { return p.Text == l.Text && slices.Equal(p.Names, l.Names) }
		if l.Kind != backup.Omitted && !slices.ContainsFunc(previous, same) {
			log.Warn("the point lacks something", "point", s.ID, "kind", string(l.Kind), "reason", l.Text, "names", r.someOf(l.Names))
		}
	}
}

// judge compares a point with what the operator has asked for.
func (r *running) judge(s *backup.Summary) error {
	for _, text := range r.exclude.unmatched() {
		r.Env.Printf("%s in --exclude-topics matches no topic.\n", text)
	}
	var problems []string
	for _, text := range r.include.unmatched() {
		problems = append(problems, text+" in --topics matches no topic that the login may see.")
	}
	for _, text := range r.progressTopics.unmatched() {
		if !r.dryRun { // which notes no ends
			problems = append(problems, text+" in --progress-topics matches no topic that is copied.")
		}
	}
	unwanted := func(l backup.Lack) bool { return l.Kind != backup.Omitted }
	if backup.Judge(s).Count(backup.Behind) > 0 {
		problems = append(problems, "Some partitions are behind. Remove the cause, and run the backup again.")
	} else if r.strict && slices.ContainsFunc(s.Lacks, unwanted) {
		problems = append(problems, "The point is not complete (--strict).")
	}
	for _, p := range problems {
		r.Env.Errorf("%s", p)
	}
	if problems != nil {
		return tool.Exit(1)
	}
	return nil
}
