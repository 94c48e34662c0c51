package schema

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A name that isn't UTF-8 must be the same in a request and in a record that an earlier release
// has written.
func TestNamesThatAreNotUTF8(t *testing.T) {
	const latin1, want = "gr\xfcppe", "gr\ufffdppe"
	read := func(name string) (*kmsg.OffsetFetchRequest, error) {
		sent := kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{Group: name, MemberID: &name}}}
		got := &kmsg.OffsetFetchRequest{Version: 9}
		return got, ReadRequest(got, sent.AppendTo(nil))
	}
	if got, err := read(latin1); err != nil || got.Groups[0].Group != want || *got.Groups[0].MemberID != want {
		t.Errorf("request: %+v, %v", got, err)
	}
	if _, err := read(strings.Repeat("\xff", MaxString/3+1)); err == nil {
		t.Error("a name was accepted that no record or response can contain")
	}
	key, err := AppendKey(nil, &GroupMetadataKey{Group: latin1})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := ReadKey(LogGroup, key); err != nil || got.(*GroupMetadataKey).Group != want {
		t.Errorf("record: %+v, %v", got, err)
	}
	key, _ = AppendKey(nil, &GroupMetadataKey{Group: strings.Repeat("\xff", MaxString)})
	if got, err := ReadKey(LogGroup, key); err != nil || got.(*GroupMetadataKey).Group != strings.Repeat("\ufffd", MaxString/3) {
		t.Errorf("a record with the longest name can't be written again: %v", err)
	}
}

func TestShorten(t *testing.T) {
	for n, want := range []string{"", "a", "a", "aé", "aé"} {
		if got := Shorten("aé", n); got != want {
			t.Errorf("%d bytes: %q, want %q", n, got, want)
		}
	}
}
