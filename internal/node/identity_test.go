package node_test

import (
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// TestDamagedMetaProperties damages the file in a directory without the metadata log. As in Kafka,
// only that directory is offline.
func TestDamagedMetaProperties(t *testing.T) {
	t.Parallel()
	home, disk := t.TempDir(), osfs.New("")
	c := configure(t, home, "log.dirs="+home+"/one,"+home+"/two")
	formatOn(t, disk, c)
	name := home + "/two/meta.properties"
	text, err := os.ReadFile(name)
	noError(t, err)
	noError(t, os.WriteFile(name, []byte(strings.Replace(string(text), "directory.id=", "directory.id=x", 1)), 0o644))
	log, err := startFor(t.Context(), c, disk, wait.Patience)
	if err != nil || !strings.Contains(log, "it remains offline") || !strings.Contains(log, "write these lines to "+name) {
		t.Errorf("%v\n%s", err, log)
	}
}
