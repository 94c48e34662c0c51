package controller

import (
	"runtime"
	"testing"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A controller may stay active for a year.
func TestDeletedTopicIsFreed(t *testing.T) {
	k := sitesWith(t, 1)
	topic := weak.Make(k.c.Image().Topic("t"))
	k.do(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}}})
	runtime.GC()
	if topic.Value() != nil {
		t.Error("the controller still has the topic")
	}
	_, changes := k.c.delta.Apply()
	for r := range changes.Configs() {
		t.Errorf("the controller still has the change of %v", r)
	}
}
