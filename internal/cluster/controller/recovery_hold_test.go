package controller

import (
	"testing"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

func TestNewHoldIsNotShared(t *testing.T) {
	d := metadatatest.NewDelta(t)
	metadatatest.Replay(t, d, configRecord(pair.Resource, standby.SharedHoldKey, new("true")).Message)
	img, _ := d.Apply()
	img, err := HoldDeletions(img)
	if err != nil || !standby.Diff(img, pair.State{}, &describe.Catalog{}).Empty() {
		t.Errorf("the source would end the hold: %v", err)
	}
}
