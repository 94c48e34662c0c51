package logfile

import (
	"bytes"
	"path"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
)

// seedsOf adds every small file of the archives whose name has this suffix to the corpus, without
// duplicates.
func seedsOf(f *testing.F, suffix string) {
	f.Helper()
	seen := map[string]bool{}
	for _, archive := range []string{"single-4.4", "single-4.4-torn", "3.9.2-zookeeper", "3.3.2-single"} {
		for name, b := range archiveSmallFiles(f, archive) {
			if strings.HasSuffix(name, suffix) && !seen[string(b)] {
				f.Add(b)
				seen[string(b)] = true
			}
		}
	}
	if len(seen) == 0 {
		f.Fatal("no seeds")
	}
}

func FuzzSnapshot(f *testing.F) {
	seedsOf(f, SnapshotSuffix)
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, err := DecodeSnapshot(b)
		if err == nil && !bytes.Equal(EncodeSnapshot(entries), b) {
			t.Fatalf("%x became %x", b, EncodeSnapshot(entries))
		}
	})
}

func FuzzTxnIndex(f *testing.F) {
	seedsOf(f, TxnIndexSuffix)
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, err := DecodeAborted(b, 0)
		var again []byte
		for _, e := range entries {
			again = e.Append(again)
		}
		if err == nil && !bytes.Equal(again, b) {
			t.Fatalf("%x became %x", b, again)
		}
	})
}

func FuzzEpochs(f *testing.F) {
	seedsOf(f, EpochsFile)
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, err := DecodeEpochs(b)
		if err != nil {
			return
		}
		again, err := DecodeEpochs(EncodeEpochs(entries))
		if err != nil || len(again) != len(entries) {
			t.Fatal(again, err)
		}
	})
}

func FuzzOffsetCheckpoint(f *testing.F) {
	seedsOf(f, "-checkpoint")
	f.Fuzz(func(t *testing.T, b []byte) {
		offsets, err := DecodeOffsets(b)
		if err != nil {
			return
		}
		var entries []CheckpointEntry
		for p, o := range offsets {
			entries = append(entries, CheckpointEntry{p, o})
		}
		again, err := DecodeOffsets(EncodeOffsets(entries))
		if err != nil || len(again) != len(offsets) {
			t.Fatal(again, err)
		}
	})
}

func FuzzMeta(f *testing.F) {
	seedsOf(f, MetaFile)
	seedsOf(f, PartitionMetadataFile)
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := DecodeMeta(b); err == nil && m.ClusterID != "" && !bytes.ContainsAny([]byte(m.ClusterID), " \\\t\r\n\f:=#!\x00") && isASCII(m.ClusterID) {
			again, err := DecodeMeta(encodeMeta(m))
			if err != nil || again != m {
				t.Fatalf("%+v became %+v, %v", m, again, err)
			}
		}
		if id, err := DecodePartitionMetadata(b); err == nil {
			if again, err := DecodePartitionMetadata(EncodePartitionMetadata(id)); err != nil || again != id {
				t.Fatal(again, err)
			}
		}
		DecodeCleanShutdown(b)
		ParseDirName(string(b))
		ParseSegmentName(string(b))
	})
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= 0x80 {
			return false
		}
	}
	return true
}

// TestTruncatedDecoders truncates every small file of an archive at every byte. No decoder should
// panic, and the decoders of binary files should return an error.
func TestTruncatedDecoders(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for name, b := range archiveSmallFiles(t, "single-4.4") {
		base := path.Base(name)
		kind := strings.TrimLeft(base, "0123456789") + string(b)
		if seen[kind] {
			continue
		}
		seen[kind] = true
		for n := range len(b) {
			part := b[:n]
			switch {
			case strings.HasSuffix(base, SnapshotSuffix):
				if _, err := DecodeSnapshot(part); err == nil {
					t.Errorf("%s: %d of %d bytes decode", name, n, len(b))
				}
			case strings.HasSuffix(base, TxnIndexSuffix):
				if _, err := DecodeAborted(part, 0); (err == nil) != (n%AbortedEntrySize == 0) {
					t.Errorf("%s: %d of %d bytes: %v", name, n, len(b), err)
				}
			case strings.HasSuffix(base, "-checkpoint"):
				_, _ = DecodeOffsets(part)
				_, _ = DecodeEpochs(part)
			case base == MetaFile, base == PartitionMetadataFile, base == CleanShutdownFile:
				_, _ = DecodeMeta(part)
				_, _ = DecodePartitionMetadata(part)
				DecodeCleanShutdown(part)
			}
		}
	}
	if len(seen) < 10 {
		t.Errorf("only %d different files", len(seen))
	}
}

// TestMetaOfKafka reads every meta.properties and partition.metadata of the archives.
func TestMetaOfKafka(t *testing.T) {
	for archive, want := range map[string]Meta{
		"single-4.4":      {Version: 1, ClusterID: "highwater-single-44AAA", NodeID: 1},
		"3.9.2-zookeeper": {Version: 0, NodeID: 1},
	} {
		n := 0
		for name, b := range archiveSmallFiles(t, archive) {
			switch {
			case bytes.HasSuffix([]byte(name), []byte(MetaFile)):
				m, err := DecodeMeta(b)
				if err != nil || m.Version != want.Version || m.NodeID != want.NodeID || (want.ClusterID != "" && m.ClusterID != want.ClusterID) || m.DirectoryID.IsZero() != (m.Version == 0) {
					t.Errorf("%s: %+v, %v", name, m, err)
				}
				n++
			case bytes.HasSuffix([]byte(name), []byte(PartitionMetadataFile)):
				id, err := DecodePartitionMetadata(b)
				if err != nil || !bytes.Equal(EncodePartitionMetadata(id), b) {
					t.Errorf("%s: %v, %v", name, id, err)
				}
				n++
			}
		}
		if n < 2 {
			t.Errorf("%s: %d files", archive, n)
		}
	}
}

// archiveSmallFiles returns the files of an archive that are at most 4 KiB long. The caller must
// not modify them.
func archiveSmallFiles(t testing.TB, name string) map[string][]byte {
	t.Helper()

	out := map[string][]byte{}
	for file, b := range fixture.Archive(t, name) {
		if len(b) <= 4096 {
			out[file] = b
		}
	}
	return out
}
