package node

// A node must not run at a feature level that it doesn't support. It could lead the quorum by older
// rules, or rewrite files whose new meaning it doesn't know.

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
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
// would begin a new cluster. It changes nothing, and leaves a damaged snapshot to the start.
func checkStoredLevels(disk vfs.FS, c *config.Broker) error {
	l, source := levels{}, "the metadata log in "+c.MetadataLogDir
	kraftVersion, err := raftloop.Stored{FS: disk, LogDir: c.MetadataLogDir}.Skim(l.note)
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
	u := l.unsupported(c)
	if u == nil {
		return nil
	}
	hint := fmt.Sprintf("Nothing was changed. This release supports %s. Start the version that wrote these files, and %s.", u.supported(), u.remedy())
	if u.unreadable() {
		hint += " Then let that version run until it has written a snapshot of the metadata, which takes up to an hour."
	}
	return &StartError{Class: "java.lang.IllegalArgumentException", Text: fmt.Sprintf("%s It stands in %s", u.text(), source), Hint: hint}
}

// formatAgain is needed because the node has stored the level, and can't fetch what follows it. The
// start may be long ago, so fresh directories may have been filled since.
const formatAgain = "If this start began with freshly formatted directories, and they hold no partitions yet, empty and format them again before the next one"

// checkNewLevels checks the levels that a node has learned from the quorum. Those of the past don't
// count, because the cluster may have lowered them since.
func (n *Node) checkNewLevels(image *metadata.Image) error {
	u := levels(maps.Collect(image.Features())).unsupported(n.static)
	if u == nil {
		return nil
	}
	if current := n.quorum.Status().Current; current == 0 || image.Provenance().Offset+1 < current {
		return nil
	}
	return fmt.Errorf("%s The cluster has that level, and this release supports %s. To add this node, %s. %s", u.text(), u.supported(), u.remedy(), formatAgain)
}

// explainLevels adds the likely cause to a registration that the controller has refused.
func explainLevels(err error) error {
	if !errors.Is(err, kerr.UnsupportedVersion) {
		return err
	}
	return fmt.Errorf("%w The cluster probably has a feature level from after Kafka 4.4. Lower that level, or install a newer Highwater. %s", err, formatAgain)
}

// unsupportedLevel is a level of a feature that lies outside a node's range.
type unsupportedLevel struct {
	feature                string
	level, lowest, highest int16
}

// unsupported returns the first level that the node doesn't support, or nil.
func (l levels) unsupported(c *config.Broker) *unsupportedLevel {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		lo, hi, _ := metadata.SupportedRange(name, c.UnstableFeatureVersionsEnable())
		if level := l[name]; level != 0 && (level < lo || level > hi) {
			return &unsupportedLevel{name, level, lo, hi}
		}
	}
	return nil
}

// unreadable reports whether this release can't even replay the record that has set the level.
func (u *unsupportedLevel) unreadable() bool {
	return u.feature == metadata.MetadataVersionFeature && !metadata.Version(u.level).Known()
}

func (u *unsupportedLevel) name(level int16) string {
	if u.feature == metadata.MetadataVersionFeature {
		return fmt.Sprintf("%d (%s)", level, metadata.Version(level))
	}
	return fmt.Sprint(level)
}

func (u *unsupportedLevel) text() string {
	if u.unreadable() { // Kafka's words
		return fmt.Sprintf("No MetadataVersion with feature level %d. Valid feature levels are from %d to %d.", u.level, metadata.MinVersion, metadata.LatestVersion)
	}
	return fmt.Sprintf("%s %s is not supported.", u.feature, u.name(u.level))
}

func (u *unsupportedLevel) supported() string {
	if u.highest == 0 {
		return "no " + u.feature
	}
	return fmt.Sprintf("%s %s to %s", u.feature, u.name(u.lowest), u.name(u.highest))
}

func (u *unsupportedLevel) remedy() string {
	if u.level < u.lowest {
		return fmt.Sprintf("run `kafka-features.sh upgrade --feature %s=%d`", u.feature, u.lowest)
	}
	return fmt.Sprintf("run `kafka-features.sh downgrade --feature %s=%d`, or install a newer Highwater", u.feature, u.highest)
}
