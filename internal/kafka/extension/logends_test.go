package extension

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

var someEnd = LogEnd{kafka.TopicIDPartition{TopicID: kafka.TopicID{0: 1, 15: 2}, Partition: 3}, 7, 200, []EpochEnd{{2, 50}, {6, 200}}}

func TestLogEnds(t *testing.T) {
	b := someEnd.AppendTo(nil)
	if got, want := hex.EncodeToString(b), "01000000000000000000000000000002"+"060e900304"+"0464"+"0c9003"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	noLog := LogEnd{End: kafka.NoOffset}
	if got := ParseLogEnds(noLog.AppendTo(b)); !reflect.DeepEqual(got, []LogEnd{someEnd, noLog}) {
		t.Errorf("decoded %+v", got)
	}
	for n := range b {
		if got := ParseLogEnds(b[:n]); got != nil {
			t.Errorf("%d bytes gave %+v", n, got)
		}
	}
	if ParseLogEnds(bytes.Repeat(b, MaxLogEndsBytes/len(b)+1)) != nil {
		t.Error("a field above the limit was decoded")
	}
}

func FuzzLogEnds(f *testing.F) {
	f.Add(someEnd.AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, e := range ParseLogEnds(b) {
			if again := ParseLogEnds(e.AppendTo(nil)); !reflect.DeepEqual(again, []LogEnd{e}) {
				t.Errorf("%+v became %+v", e, again)
			}
		}
	})
}
