package aiven

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/tiered"
)

func TestVerify(t *testing.T) {
	for mode, opt := range modes(t, 512) {
		ctx, bucket := t.Context(), new(objstoretest.Faulty)
		s := New(bucket, opt)
		seg, _, u := sample(2000)
		must(s.Copy(ctx, seg, u))
		download(t, s, seg) // the caches must not answer
		for _, key := range must(s.Keys(seg)) {
			f := func(change, want error) {
				t.Helper()
				if err := s.Verify(ctx, seg); change != nil || !errors.Is(err, want) {
					t.Errorf("%s, %s: got %v after %v, want %v", mode, key, err, change, want)
				}
			}
			whole := must(bucket.ReadAll(ctx, key, 1<<20))
			f(bucket.Delete(ctx, key), tiered.ErrMissing)
			f(bucket.Put(ctx, key, objstore.Bytes(whole[:len(whole)-2])), tiered.ErrUnreadable)
			f(bucket.Put(ctx, key, objstore.Bytes(whole)), nil)
		}
		for working := range 3 {
			bucket.Decide = func(string, string) objstoretest.Fault {
				working--
				if working < 0 {
					return objstoretest.Fail
				}
				return objstoretest.None
			}
			if err := s.Verify(ctx, seg); err == nil || errors.Is(err, tiered.ErrMissing) || errors.Is(err, tiered.ErrUnreadable) {
				t.Errorf("%s: an outage gives %v", mode, err)
			}
		}
	}
}
