package extension

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestNoCollisions(t *testing.T) {
	for i, f := range fields {
		if slices.Contains(fields[:i], f) || f.tag < 1<<14 {
			t.Errorf("tag %d of %s is taken, or too close to Kafka's", f.tag, f.in)
		}
	}
}

func TestPageListsAll(t *testing.T) {
	page, err := os.ReadFile("../../../docs/contributors/internals/protocol-additions.md")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, name := range []string{SilenceFeature, MinISRFeature, DisksRackPrefix, RollSoftware, BackupLogger, MirrorHeader} {
		want = append(want, "`"+name+"`")
	}
	for _, f := range fields {
		want = append(want, fmt.Sprintf("| %s | %d |", f.in, f.tag))
	}
	for _, text := range want {
		if !strings.Contains(string(page), text) {
			t.Errorf("the page lacks %q", text)
		}
	}
}

func TestFieldsOfOneStructureAreSeparate(t *testing.T) {
	var tags kmsg.Tags
	var got int
	SkipLost.SetJSON(&tags, 7)
	ReviveDir.Set(&tags, nil)
	if tags.Len() != 1 || ReviveDir.GetJSON(&tags, &got) {
		t.Error("a field without a value is present")
	}
	ReviveDir.Set(&tags, []byte("{"))
	if ReviveDir.GetJSON(&tags, &got) {
		t.Error("a malformed field was accepted")
	}
	if !SkipLost.GetJSON(&tags, &got) || got != 7 {
		t.Errorf("got %d, want 7", got)
	}
}
