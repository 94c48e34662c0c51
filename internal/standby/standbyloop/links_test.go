package standbyloop

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// TestLinkOutlivesUnreadableStore is the middle of a rotation. Requests must not fail meanwhile.
func TestLinkOutlivesUnreadableStore(t *testing.T) { synctest.Test(t, outliveUnreadableStore) }

func outliveUnreadableStore(t *testing.T) {
	store, file := tlstest.Authority(t, "ca").Issue(t, "link").File, filepath.Join(t.TempDir(), "link.properties")
	properties := "security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location=" + store + "\n"
	l := &links{o: &Options{FS: osfs.New(""), ClientConfig: file, Log: slog.New(slog.DiscardHandler)}, ctx: t.Context()}
	defer l.close()
	reload := func(text string) error {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * reloadInterval)
		_, err := l.client(forAgent)
		return err
	}

	if err := reload(properties); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(store); err != nil {
		t.Fatal(err)
	}
	if err := reload(properties); err != nil {
		t.Errorf("without its key store, the link fails: %v", err)
	}
	if err := l.storeError(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the status would show %v", err)
	}
	if reload(properties+"client.id=other\n") == nil {
		t.Error("new properties were taken, although their key store is missing")
	}
}
