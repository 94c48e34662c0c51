package aiven

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/vfs/objstore"
	"github.com/highwater/highwater/internal/vfs/objstore/objstoretest"
)

func TestLostBucketIsNoOutage(t *testing.T) {
	f := func(bucket objstore.Bucket) {
		t.Helper()
		seg, _, _ := sample(2000)
		if err := New(bucket, Options{}).Verify(t.Context(), seg); !errors.Is(err, tiered.ErrRefused) {
			t.Errorf("got %v", err)
		}
	}
	f(objstore.NewDir(t.TempDir()))

	server := objstoretest.StartS3(objstoretest.S3Options{})
	defer server.Close()
	options := server.ClientOptions()
	options.Bucket = "deleted"
	f(must(objstore.NewS3(options)))
}
