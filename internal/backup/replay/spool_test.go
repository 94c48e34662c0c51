package replay

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/testkit/must"
)

// countedStore counts how often it is read.
type countedStore struct {
	chunkList
	reads   int
	failure error // of the spool
}

func (c *countedStore) Read(ctx context.Context, from func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error {
	c.reads++
	return c.chunkList.Read(ctx, from, each)
}

// newSpool has three chunks of two logs. A file that is opened with os.O_RDONLY takes none.
func newSpool(t *testing.T, mode int) (*countedStore, *os.File, func() (chunkList, error)) {
	file, err := os.OpenFile(filepath.Join(t.TempDir(), "spool"), mode|os.O_CREATE, 0o600)
	must.Succeed(t, err)
	t.Cleanup(func() { file.Close() })
	a, b := &backup.Log{Partition: 0}, &backup.Log{Partition: 1}
	store := &countedStore{chunkList: chunkList{{Log: a, Batches: []byte("secret")}, {Log: b, Batches: []byte("b")}, {Log: a, Batches: []byte("c")}}}
	c := WithSpool(store, backuploop.NewRuntime(t.Context()), file, func(err error) { store.failure = err })
	return store, file, func() (all chunkList, err error) {
		err = c.Read(t.Context(), nil, func(chunks []archive.Chunk) error {
			for _, chunk := range chunks {
				all = append(all, archive.Chunk{Log: chunk.Log, Batches: slices.Clone(chunk.Batches)})
			}
			return nil
		})
		return all, err
	}
}

func TestSpoolReadsTheStoreOnce(t *testing.T) {
	for mode, reads := range map[int]int{os.O_RDWR: 1, os.O_RDONLY: 3} {
		store, _, read := newSpool(t, mode)
		for range 3 {
			if got, err := read(); err != nil || !reflect.DeepEqual(got, store.chunkList) {
				t.Errorf("got %v, %v", got, err)
			}
		}
		if store.reads != reads || (store.failure != nil) != (reads > 1) {
			t.Errorf("the store was read %d times, want %d: %v", store.reads, reads, store.failure)
		}
	}
}

func TestSpoolIsUnreadableAndChecked(t *testing.T) {
	_, file, read := newSpool(t, os.O_RDWR)
	_, err := read()
	must.Succeed(t, err)
	content, err := os.ReadFile(file.Name())
	if err != nil || len(content) == 0 || bytes.Contains(content, []byte("secret")) {
		t.Fatalf("the file has %q, %v", content, err)
	}
	_, err = file.WriteAt([]byte{content[25] ^ 1}, 25)
	must.Succeed(t, err)
	if got, err := read(); err == nil || got != nil {
		t.Errorf("got %v, %v", got, err)
	}
}
