package tiered

import (
	"reflect"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
)

func TestForks(t *testing.T) {
	var c Catalog
	upload(&c, 0, 20, 0, CopyFinished)
	upload(&c, 20, 40, 0, CopyFinished)
	upload(&c, 40, 50, 9, CopyFinished) // of a later leader
	lead := func(want string, epochs ...Epoch) {
		t.Helper()
		own := epochs[len(epochs)-1]
		for _, s := range NewView(c.List(Partition{}), History{epochs, own.Start}).NewForks(0, own.Epoch) {
			c.Apply(Record{Segment: ForkRecord(&s, s.Fork)})
		}
		if got := RangesOf(c.List(Partition{}).Diverged()).String(); got != want {
			t.Errorf("kept %q, want %q", got, want)
		}
	}
	lead("", Epoch{1, 40}) // it has lost its older epochs
	lead("25-39", Epoch{}, Epoch{2, 25})
	lead("25-39", Epoch{}, Epoch{1, 40}) // it doesn't know that it was replaced
	lead("5-39", Epoch{}, Epoch{3, 5})
	lead("", Epoch{}, Epoch{4, 40})
	lead("25-39", Epoch{}, Epoch{5, 25})
	s := c.Segment(Partition{}, kafka.UUID{20, 40})
	c.Apply(Record{Segment: ReleaseRecord(s)})
	late := ForkRecord(s, s.Fork)
	for ; len(late.Custom) > 0; late.Custom = late.Custom[:len(late.Custom)-1] {
		c.Apply(Record{Segment: late})
	}
	lead("", Epoch{}, Epoch{6, 25})
}

func TestBranches(t *testing.T) {
	kept := func(start, end kafka.Offset, epoch kafka.LeaderEpoch) *Segment {
		return &Segment{Start: start, Last: end - 1, Epochs: []Epoch{{epoch, start}}, Fork: Fork{From: max(start, 5)}}
	}
	s := []*Segment{kept(0, 10, 0), kept(8, 30, 0), kept(20, 25, 1), kept(20, 40, 2), kept(50, 60, 2)}
	got, others := History{[]Epoch{{}, {2, 20}}, 60}.Branches(s)
	want := []Branch{
		{tieredmsg.Range{First: 5, Last: 39}, 2, []Span{{s[0], 5, 10}, {s[1], 10, 20}, {s[3], 20, 40}}},
		{tieredmsg.Range{First: 50, Last: 59}, 2, []Span{{s[4], 50, 60}}},
	}
	if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(others, s[1:3]) {
		t.Errorf("got %v and %v", got, others)
	}
}
