package node

import (
	"testing"
)

func TestDescriptorShares(t *testing.T) {
	f := func(limit int, broker, controller bool, want descriptorShares) {
		t.Helper()
		got := shareDescriptors(limit-FilesOf(limit), broker, controller, true)
		if sum := FilesOf(limit) + got.broker + got.controller + got.http + got.own; got != want || sum != limit {
			t.Errorf("%d descriptors: got %+v, which makes %d; want %+v", limit, got, sum, want)
		}
	}
	f(256, true, true, descriptorShares{broker: 24, controller: 24, http: 16, own: 64})
	f(1024, true, true, descriptorShares{broker: 272, controller: 96, http: 16, own: 128})
	f(1024, true, false, descriptorShares{broker: 368, http: 16, own: 128})
	f(1024, false, true, descriptorShares{controller: 368, http: 16, own: 128})
	f(20_000, true, true, descriptorShares{broker: 10_819, controller: 721, http: 128, own: 1666})
	f(1<<20, true, true, descriptorShares{broker: 1_023_872, controller: 4096, http: 128, own: 4096})
}
