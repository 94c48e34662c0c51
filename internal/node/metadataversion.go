package node

import (
	"fmt"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// level finds the last metadata.version in a metadata log. A node must not start with a version it
// does not support: it could become leader, write records, and then crash on the first record it
// can't read.
type level struct {
	last metadata.Version // 0 before the first record
	from string           // name of the log or file, for the error
}

// note examines one record, ignoring unreadable records because replaying the log will report them.
func (l *level) note(value []byte) {
	id, version, body, err := schema.ReadFrameHeader(value)
	if err != nil || id != schema.IDFeatureLevelRecord {
		return
	}
	var r schema.FeatureLevelRecord
	if err := schema.ReadAll(&r, body, version); err == nil && r.Name == metadata.MetadataVersionFeature {
		l.last = metadata.Version(r.FeatureLevel)
	}
}

// check returns an error if this release does not support the last metadata.version.
func (l *level) check() error {
	if l.last == 0 || l.last.Known() {
		return nil
	}
	_, stable, _ := metadata.SupportedRange(metadata.MetadataVersionFeature, false)
	e := &StartError{
		Class: "java.lang.IllegalArgumentException",
		Text: fmt.Sprintf("No MetadataVersion with feature level %d. Valid feature levels are from %d to %d. It is that of %s",
			l.last, metadata.MinVersion, metadata.LatestVersion, l.from),
		Hint: fmt.Sprintf("A newer version wrote it; this one supports metadata.version %d (%s) to %d (%s). Start the version that wrote it, run `kafka-features.sh downgrade --metadata %s` there if it can, "+
			"or install a newer Highwater. Nothing was changed.", metadata.MinVersion, metadata.MinVersion, metadata.LatestVersion, metadata.LatestVersion, metadata.Version(stable)),
	}
	if l.last < metadata.MinVersion {
		e.Hint = fmt.Sprintf("A version before Kafka 3.3 wrote it; this one supports metadata.version %d (%s) to %d (%s). Raise it with the version that wrote it. Nothing was changed.",
			metadata.MinVersion, metadata.MinVersion, metadata.LatestVersion, metadata.LatestVersion)
	}
	return e
}

// checkBootstrap checks the metadata.version in the bootstrap records of a new cluster. These may
// have been written by a newer kafka-storage.
func checkBootstrap(fsys vfs.FS, metadataLogDir string) error {
	records, source, _, err := raftloop.ReadBootstrap(fsys, metadataLogDir)
	if err != nil {
		return err
	}
	l := level{from: source}
	for _, value := range records {
		l.note(value)
	}
	return l.check()
}
