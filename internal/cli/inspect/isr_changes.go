package inspect

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

const aboutISRChanges = `Prints every committed change of a partition's leader or ISR until it is interrupted.
It reads the metadata log from the controllers, so it must be able to connect to their listener.

  highwater isr-changes --bootstrap-controller HOST:PORT
`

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
	brokers := t.Value("bootstrap-server|broker-list", "host:port,…", "Brokers, which are asked for the controllers' addresses.")
	controllers := t.Value("bootstrap-controller", "host:port,…", "The controllers.")
	config := t.Value("command-config", "file", "Properties of the admin client, for example for TLS and SASL.")
	topic := t.Value("topic", "regex", "The topics to watch. Can be repeated.").Default(".*")
	history := t.Flag("from-beginning", "First print the earlier changes that the controller still serves: those after its latest snapshot.")
	zookeeper := t.Value("zookeeper", "", "").Hide()
	if err := t.Parse(); err != nil {
		return t.Usage(err.Error())
	}
	if err := t.HelpOrVersion(aboutISRChanges); err != nil {
		return err
	}
	if t.Has(zookeeper) {
		return errors.New("there is no ZooKeeper; name a broker with --bootstrap-server")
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
	defer a.Close()
	a.PlainTimeouts = true
	return (&isrWatcher{e, topics}).watch(newLiveSource(a), t.Has(history))
}

func (w *isrWatcher) watch(source *liveSource, history bool) error {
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
	for failing := false; client.Sleep(w.e.Context, 100*time.Millisecond) == nil; w.e.Flush() {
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
	if topic == nil || !w.topics.MatchString(topic.Name) {
		return
	}
	old, ok := topic.Partition(r.PartitionID)
	now, err := old.Changed(r)
	if !ok || err != nil || old.Leader == now.Leader && slices.Equal(old.ISR, now.ISR) {
		return
	}
	change := func(old, now any) string {
		texts := slices.Compact([]string{fmt.Sprint(old), fmt.Sprint(now)})
		return strings.ReplaceAll(strings.Join(texts, " -> "), fmt.Sprint(kafka.NoBroker), "none")
	}
	note := ""
	if now.Recovery == metadata.Recovering && now.Leader != old.Leader && now.Leader != kafka.NoBroker {
		note = ", unclean election"
	}
	w.e.Printf("%s %s-%d: leader %s, ISR %s, leader epoch %d, partition epoch %d%s\n", time.UnixMilli(at.Timestamp).Format("2006-01-02T15:04:05.000Z07:00"),
		topic.Name, r.PartitionID, change(old.Leader, now.Leader), change(old.ISR, now.ISR), now.LeaderEpoch, now.PartitionEpoch, note)
}
