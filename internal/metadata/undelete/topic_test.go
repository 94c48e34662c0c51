package undelete

import (
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

func TestLargeEntry(t *testing.T) {
	d, entry := metadatatest.NewDelta(t), Topic{ID: metadatatest.TopicID(1), Name: "ab"}
	want := Layout{Configs: []metadata.ConfigEntry{{Name: "k", Value: strings.Repeat("€€x", 20000)}}}
	for _, r := range entry.Write(want) {
		if len(*r.Value) > 32767 || !utf8.ValidString(*r.Value) {
			t.Errorf("Kafka can't keep the value of %s", r.Name)
		}
		metadatatest.Replay(t, d, r)
	}
	if got, _ := entry.Layout(d.Image()); !reflect.DeepEqual(got, want) || Named(d.Image(), "a") != nil || len(Named(d.Image(), "ab")) != 1 {
		t.Error("the entry was not read as it was written")
	}
}

func TestDeletedTwiceBetweenImages(t *testing.T) {
	d, remove := metadatatest.NewDelta(t), &schema.RemoveTopicRecord{TopicID: metadatatest.TopicID(1)}
	metadatatest.Replay(t, d, metadatatest.Topic(1, "a"))
	d.Apply()
	metadatatest.Replay(t, d, remove, metadatatest.Topic(1, "b"), remove)
	_, changes := d.Apply()
	if c := changes.Topic(remove.TopicID); c == nil || !c.Deleted || c.Name != "a" {
		t.Errorf("the change is %+v", c)
	}
}

// The model has one directory for each broker, and never goes back to a backup of the metadata.
func TestOutdatedCopies(t *testing.T) {
	one := []kafka.BrokerID{1}
	f := func(deletion, last kafka.LeaderEpoch, complete bool) {
		t.Helper()
		c := Copy{Broker: 1, Intact: true, Deletion: deletion, LastEpoch: last}
		if s := Plan(Topic{Epoch: 5}, Layout{Partitions: []Partition{{Replicas: one, InSync: one}}}, one, []Copy{c})[0]; s.Complete != complete {
			t.Errorf("the source is %+v", s)
		}
	}
	f(5, 4, true)
	f(3, 2, false)
	f(5, 5, false)
	for _, p := range []metadata.Partition{{Replicas: one, ISR: one}, {Replicas: one, ELR: one}, {}} {
		if (Restoration{}).MayUse(Copy{Broker: 1}, &p) {
			t.Errorf("a kept log passes as the replica of %+v", p)
		}
	}
}
