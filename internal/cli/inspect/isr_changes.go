package inspect

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

const aboutISRChanges = `Prints every committed change of a partition's leader or ISR until it is interrupted.
It shows the topics that the user may describe.

  highwater isr-changes --bootstrap-server HOST:PORT

With --bootstrap-controller, or if the broker runs Kafka, it reads the metadata log from the controllers.
It then needs access to their listener, and the permission ClusterAction, because that log has credentials.
If that listener has other security settings than the brokers', give them with --command-config.
`

const isrPollInterval = 100 * time.Millisecond

// isrWatcher implements `isr-changes`, which is also kafka.tools.IsrChangeDetector.
type isrWatcher struct {
	e      *tool.Env
	topics *regexp.Regexp
}

// RunISRChanges implements highwater isr-changes.
func RunISRChanges(e *tool.Env) int {
	return tool.Run(func() error { return isrChanges(e) }, func(err error) { e.Errorf("highwater isr-changes: %v", client.Cause(err)) })
}

func isrChanges(e *tool.Env) error {
	t := tool.NewCommandLine(e)
	t.Is(tool.Lists | tool.NeedsNoArgs)
	brokers := t.Value("bootstrap-server|broker-list", "host:port,…", "The brokers. The default is $"+tool.ServersVariable+".")
	controllers := t.Value("bootstrap-controller", "host:port,…", "The controllers.")
	config := t.Value("command-config", "file", "Properties of the admin client, for example for TLS and SASL.")
	topic := t.Value("topic", "regex", "The topics to watch. Can be repeated.").Default(".*")
	history := t.Flag("from-beginning", "First print the earlier changes that are still known: a broker's last 2,000, or those after a controller's latest snapshot.")
	zookeeper := t.Value("zookeeper", "", "").Hide().Is(tool.Elsewhere)
	if err := t.ParseOrUsage(); err != nil {
		return err
	}
	if err := t.HelpOrVersion(aboutISRChanges); err != nil {
		return err
	}
	if t.Has(zookeeper) {
		return errors.New("there is no ZooKeeper; name a broker with --bootstrap-server")
	}
	if t.CountGiven(brokers, controllers) == 0 {
		e.Hint = "Name a broker with --bootstrap-server" + tool.OrSetVariables + "."
	}
	if err := t.ExactlyOne(brokers, controllers); err != nil {
		return err
	}
	key, servers := "bootstrap.servers", brokers
	if t.Has(controllers) {
		key, servers = "bootstrap.controllers", controllers
	}
	props, err := t.BootstrapProps(config, key, strings.Join(t.All(servers), ","))
	if err != nil {
		return err
	}
	topics, err := tool.TopicFilter(strings.Join(t.All(topic), ","))
	if err != nil {
		return err
	}
	a, err := e.NewAdmin(props)
	if err != nil {
		return err
	}
	links := client.NewLinks(a)
	defer links.Close()
	a.PlainTimeouts = true
	return (&isrWatcher{e, topics}).watch(links, t.Has(history))
}

func (w *isrWatcher) watch(links *client.Links, history bool) error {
	if links.Admin.OnControllers {
		return w.watchLog(newLiveSource(links.Admin), history)
	}
	brokers := &isrBrokers{links: links}
	if !history {
		brokers.next = math.MaxInt64
	}
	page, err := brokers.connect()
	if err != nil {
		return err
	}
	if page == nil {
		return w.watchLog(newLiveSource(links.Admin), history)
	}
	return w.watchBrokers(brokers, page)
}

// watchLog reads the metadata log from the active controller.
func (w *isrWatcher) watchLog(source *liveSource, history bool) error {
	if err := source.connect(); err != nil {
		return err
	}
	if source.controllers != source.a {
		defer source.controllers.Close()
	}
	if history {
		source.replay.OnRecord = w.record
	}
	if _, err := source.load(); err != nil {
		if source.controllers != source.a && source.controllers.Refusal() != nil {
			w.e.Errorf("The controllers' listener refuses these settings. Give its own in --command-config, with --bootstrap-controller.")
		}
		return err
	}
	source.replay.OnRecord = w.record
	source.replay.OnSnapshot = func(from, to kafka.Offset) {
		w.e.Errorf("Changes at offsets %d to %d are missing, because the controller has deleted that part of its log.", from, to-1)
	}
	w.e.Stoppable()
	w.e.Errorf("Watching from offset %d of the metadata log.", source.replay.Next)
	for failing := false; client.Sleep(w.e.Context, isrPollInterval) == nil; w.e.Flush() {
		_, err := source.load()
		if _, unreadable := errors.AsType[*metadata.ReplayError](err); unreadable || client.Denied(err) {
			return err
		}
		if err != nil && w.e.Context.Err() == nil {
			source.controllers.ForgetController()
			if !failing {
				w.e.Errorf("Waiting for the active controller: %v", err)
			}
		}
		failing = err != nil
	}
	return w.e.Stopped()
}

// record prints what a record of the log is about to change in image.
func (w *isrWatcher) record(image *metadata.Image, at metadata.Provenance, value []byte) {
	// A record that can't be read or applied fails in the replay that follows.
	r := schema.NewPartitionChangeRecord()
	id, version, body, err := schema.ReadFrameHeader(value)
	if err != nil || id != schema.IDPartitionChangeRecord || schema.ReadAll(r, body, version) != nil {
		return
	}
	topic := image.TopicByID(r.TopicID)
	if topic == nil {
		return
	}
	old, ok := topic.Partition(r.PartitionID)
	now, err := old.Changed(r)
	if !ok || err != nil {
		return
	}
	if c, ok := isrchanges.Between(at, kafka.TopicPartition{Topic: topic.Name, Partition: r.PartitionID}, old, now); ok {
		w.print(c)
	}
}

func (w *isrWatcher) print(c isrchanges.Change) {
	if !w.topics.MatchString(c.Topic) {
		return
	}
	change := func(old, now any) string {
		texts := slices.Compact([]string{fmt.Sprint(old), fmt.Sprint(now)})
		return strings.ReplaceAll(strings.Join(texts, " -> "), fmt.Sprint(kafka.NoBroker), "none")
	}
	note := ""
	if c.Unclean {
		note = ", unclean election"
	}
	w.e.Printf("%s %s-%d: leader %s, ISR %s, leader epoch %d, partition epoch %d%s\n", time.UnixMilli(c.Timestamp).Format("2006-01-02T15:04:05.000Z07:00"),
		c.Topic, c.Partition, change(c.OldLeader, c.Leader), change(c.OldISR, c.ISR), c.LeaderEpoch, c.PartitionEpoch, note)
}
