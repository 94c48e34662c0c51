package node

// A node must not run at a feature level that it doesn't support. It could lead the quorum by older
// rules, or rewrite files whose new meaning it doesn't know.

import (
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// levels has the finalized level of each feature.
type levels map[string]int16

// note examines one record. It ignores unreadable ones, because the replay of the log reports them.
func (l levels) note(value []byte) {
	id, version, body, err := schema.ReadFrameHeader(value)
	if err != nil || id != schema.IDFeatureLevelRecord {
		return
	}
	var r schema.FeatureLevelRecord
	if schema.ReadAll(&r, body, version) != nil {
		return
	}
	earlier := metadata.Version(l[r.Name])
	if r.Name == metadata.MetadataVersionFeature && earlier != 0 && !earlier.Known() {
		return // the replay would not get past the earlier record
	}
	l[r.Name] = r.FeatureLevel
}

// checkStoredLevels checks the levels in the metadata log, or else those with which the controller
// would begin a new cluster. It changes nothing, and leaves damaged files to the start.
func checkStoredLevels(disk vfs.FS, c *config.Broker) error {
	l, source := levels{}, "the metadata log in "+c.MetadataLogDir
	kraftVersion, err := raftloop.ScanStored(disk, c.MetadataLogDir, l.note)
	if err != nil {
		return nil
	}
	if len(l) == 0 && c.IsController {
		var records [][]byte
		records, source, _, _ = raftloop.ReadBootstrap(disk, c.MetadataLogDir)
		for _, value := range records {
			l.note(value)
		}
	}
	l[metadata.KRaftVersionFeature] = kraftVersion
	return l.check(c, source, " Nothing was changed.")
}

// checkNewLevels checks the levels that a node has learned from the quorum.
func (n *Node) checkNewLevels(image *metadata.Image) error {
	return levels(maps.Collect(image.Features())).check(n.static, "the cluster", "")
}

// check returns an error if the node doesn't support one of the levels. The hint ends with after.
func (l levels) check(c *config.Broker, source, after string) error {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		lo, hi, _ := metadata.SupportedRange(name, c.UnstableFeatureVersionsEnable())
		if level := l[name]; level != 0 && (level < lo || level > hi) {
			e := unsupportedLevel(name, level, hi)
			e.Text += " It is that of " + source
			e.Hint += after
			return e
		}
	}
	return nil
}

func unsupportedLevel(feature string, level, highest int16) *StartError {
	const newer = "A newer version wrote it; this one supports %s. Start the version that wrote it, run `kafka-features.sh %s` there if it can, or install a newer Highwater."
	e := &StartError{Class: "java.lang.IllegalArgumentException", Text: fmt.Sprintf("%s %d is not supported.", feature, level)}
	switch {
	case feature != metadata.MetadataVersionFeature && highest == 0:
		e.Hint = fmt.Sprintf(newer, "no "+feature, "disable --feature "+feature)
		return e
	case feature != metadata.MetadataVersionFeature:
		e.Hint = fmt.Sprintf(newer, fmt.Sprintf("%s up to %d", feature, highest), fmt.Sprintf("downgrade --feature %s=%d", feature, highest))
		return e
	}
	version, latest := metadata.Version(level), metadata.Version(highest)
	e.Text = fmt.Sprintf("No MetadataVersion with feature level %d. Valid feature levels are from %d to %d.", version, metadata.MinVersion, metadata.LatestVersion)
	if version.Known() {
		e.Text = fmt.Sprintf("%s %d (%s) is not supported.", feature, version, version)
	}
	supported := fmt.Sprintf("%s %d (%s) to %d (%s)", feature, metadata.MinVersion, metadata.MinVersion, latest, latest)
	e.Hint = fmt.Sprintf(newer, supported, "downgrade --metadata "+latest.String())
	if version < metadata.MinVersion {
		e.Hint = "A version before Kafka 3.3 wrote it; this one supports " + supported + ". Raise it with the version that wrote it."
	}
	if !version.Known() {
		e.Hint += " After a change of the level, let that version run until it has written a snapshot of the metadata, which takes up to an hour."
	}
	return e
}
