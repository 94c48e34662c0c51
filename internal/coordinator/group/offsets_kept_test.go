package group

import (
	"testing"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
)

// commitAndRecreateT commits offset 100 of topic t. It returns the changes that delete and keep
// that topic, and create another with its name.
func (w *classicWorld) commitAndRecreateT() (*metadata.Delta, undelete.Topic) {
	delta := w.withTopicT()
	w.commit("g", "", nil, -1, 9, 100)

	old := undelete.Topic{ID: metadatatest.TopicID(1), Name: "t", Deleted: w.Now.UnixMilli()}
	for _, r := range old.Write(undelete.Layout{}) {
		metadatatest.Replay(w.t, delta, r)
	}
	metadatatest.Replay(w.t, delta, &schema.RemoveTopicRecord{TopicID: old.ID}, metadatatest.Topic(2, "t"), metadatatest.Partition(2, 0, 1))
	return delta, old
}

// An offset that an older broker has stored has no topic ID, so OffsetFetch can't tell that it
// belongs to the kept topic. It must leave the name.
func TestNewTopicInheritsNoKeptOffset(t *testing.T) {
	w := newClassicWorld(t)
	delta, old := w.commitAndRecreateT()
	w.SetImage(delta.Apply())

	if got := w.fetch("g", false); got != "-1" {
		t.Errorf("the new topic has the offset %s", got)
	}
	if saved := w.Shard.offsets.get("g", savedPrefix+old.ID.String(), 0); saved == nil || saved.committed.offset != 100 {
		t.Errorf("the saved offset is %+v, want 100", saved)
	}
}
