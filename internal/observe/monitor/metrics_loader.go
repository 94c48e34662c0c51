package monitor

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/observe"
)

// Loader measures the part of a node that applies metadata and writes its snapshots.
type Loader struct {
	Busy            atomic.Int64 // nanoseconds for applying images
	SnapshotsLoaded atomic.Int64
	// These describe the last snapshot that this process has written.
	SnapshotBytes atomic.Int64
	SnapshotTime  atomic.Pointer[time.Time]
}

func (m *Monitor) writeLoader(w *observe.Writer, l *Loader) {
	b := w.Beans("kafka.server", "MetadataLoader")
	b.Gauge("AvgIdleRatio").Float(m.rates.idleRatio("loader", l.Busy.Load()))
	b.Gauge("HandleLoadSnapshotCount").Int(l.SnapshotsLoaded.Load())
	written := m.rates.started // as in Kafka, until there is a snapshot
	if at := l.SnapshotTime.Load(); at != nil {
		written = *at
	}
	b = w.Beans("kafka.server", "SnapshotEmitter")
	b.Gauge("LatestSnapshotGeneratedBytes").Int(l.SnapshotBytes.Load())
	b.Gauge("LatestSnapshotGeneratedAgeMs").Int(time.Since(written).Milliseconds())
}

// writeFeatures writes the levels that the cluster uses, and those that this node supports.
func (m *Monitor) writeFeatures(w *observe.Writer, image *metadata.Image, kraftVersion int16) {
	features := slices.Concat(metadata.FeatureNames(), []string{metadata.MetadataVersionFeature})
	f := w.Beans("kafka.server", "MetadataLoader").Gauge("FinalizedLevel")
	for _, name := range features {
		level := image.FeatureLevel(name)
		if name == metadata.KRaftVersionFeature {
			level = kraftVersion
		}
		if image.MetadataVersion() != 0 {
			f.Int(int64(level), w.Label("featureName", camelCase(name)))
		}
	}
	each := func(attribute string, choose func(lowest, highest int16) int16) {
		f := w.Beans("kafka.server", "node-metrics").Gauge(attribute)
		for _, name := range features {
			if lowest, highest, ok := metadata.SupportedRange(name, m.static.UnstableFeatureVersionsEnable()); ok {
				f.Int(int64(choose(lowest, highest)), w.Label("feature_name", strings.ReplaceAll(name, ".", "-")))
			}
		}
	}
	each("minimum-supported-level", func(lowest, _ int16) int16 { return lowest })
	each("maximum-supported-level", func(_, highest int16) int16 { return highest })
}

// camelCase turns group.version into groupVersion.
func camelCase(feature string) string {
	words := strings.Split(feature, ".")
	for i := 1; i < len(words); i++ {
		words[i] = strings.ToUpper(words[i][:1]) + words[i][1:]
	}
	return strings.Join(words, "")
}
