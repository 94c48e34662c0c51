package tool

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
)

func TestTransactionAcrossSegments(t *testing.T) {
	dir, next := t.TempDir(), kafka.Offset(0)
	f := func(r schema.Record, topics int) {
		t.Helper()
		value, err := schema.AppendFrame(nil, r, 0)
		if err == nil {
			batch := recordtest.Batch(t, record.DefaultBatchOptions(next), 0, string(value))
			err = os.WriteFile(filepath.Join(dir, fmt.Sprintf("%020d.log", next)), batch, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		next++
		if image, err := LoadImage(dir); err != nil {
			t.Fatal(err)
		} else if image.NumTopics() != topics {
			t.Errorf("%d topics after %d segments, want %d", image.NumTopics(), next, topics)
		}
	}
	f(&schema.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 21}, 0)
	f(&schema.BeginTransactionRecord{}, 0)
	f(metadatatest.Topic(1, "a"), 0)
	f(&schema.EndTransactionRecord{}, 1)
	f(metadatatest.Topic(2, "b"), 2)
}
