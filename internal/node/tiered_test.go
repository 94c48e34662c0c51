package node_test

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// Kafka has moved records of two topics to remote storage.
func TestTieredTopicsAreRefused(t *testing.T) {
	t.Parallel()
	// f starts a node after removing some files. Everything with the prefix must stay as it is.
	f := func(prefix string, remove ...string) {
		t.Helper()
		root := fixture.Unpack(t, "tiered-4.3") + "/1"
		for _, name := range remove {
			if err := os.RemoveAll(root + "/data/" + name); err != nil {
				t.Fatal(err)
			}
		}
		files := func() map[string]string {
			all := map[string]string{}
			err := filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
				if err == nil && !e.IsDir() && strings.HasPrefix(name, root+"/data/"+prefix) {
					var b []byte
					b, err = os.ReadFile(name)
					all[name] = string(b)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			return all
		}
		before := files()
		n, err := node.Start(t.Context(), node.Options{Config: configure(t, root), FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
		if err == nil {
			stop(t, n)
		}
		if s, ok := errors.AsType[*node.StartError](err); !ok || !strings.HasSuffix(s.Text, "remote.storage.enable=true: modes, txn") {
			t.Errorf("start: %v", err)
		}
		if !maps.Equal(before, files()) {
			t.Error("files have changed")
		}
	}
	f("")
	f("modes-0", "__remote_log_metadata-0") // the directory shows no sign of tiered storage
}
