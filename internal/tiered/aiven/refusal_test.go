package aiven

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/tiered"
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
