package controller

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// TestMetadataVersionUpAndDown raises metadata.version level by level, and tries to undo each step.
// As in Kafka, that should work unless the level changed the metadata's format. New records and
// snapshots should always have the versions of the level in force.
func TestMetadataVersionUpAndDown(t *testing.T) {
	k := newCluster(t, bootstrap(metadata.MinVersion))
	k.run(1)
	f := func(to metadata.Version, kind int8, want metadata.Version) {
		t.Helper()
		k.do(&kmsg.UpdateFeaturesRequest{FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
			{Feature: metadata.MetadataVersionFeature, MaxVersionLevel: int16(to), UpgradeType: kind},
		}})
		if got := k.c.Image().MetadataVersion(); got != want {
			t.Fatalf("change to %v: metadata.version is %v, want %v", to, got, want)
		}
		check := func(r schema.Record, version int16) error {
			if _, ok := r.(*schema.PartitionRecord); ok && version != want.Facts().PartitionRecordVersion {
				return fmt.Errorf("a PartitionRecord has version %d", version)
			}
			_, err := schema.AppendFrame(nil, r, version)
			return err
		}
		if r := k.create(fmt.Sprint("t", len(k.log)), 1, 1); r.ErrorCode != 0 {
			t.Fatalf("create a topic at %v: %+v", want, r)
		}
		last := k.log[len(k.log)-1]
		if err := check(last.Message, last.Version); err != nil {
			t.Errorf("log at %v: %v", want, err)
		}
		if err := k.replayed().Write(metadata.WriteOptions{}, check); err != nil {
			t.Errorf("snapshot at %v: %v", want, err)
		}
	}
	for v := metadata.MinVersion + 1; v <= metadata.LatestProductionVersion; v++ {
		f(v, upgradeOnly, v)
		if v.Facts().MetadataChanged {
			f(v-1, unsafeDowngrade, v)
			continue
		}
		f(v-1, safeDowngrade, v-1)
		f(v, upgradeOnly, v)
	}
}
