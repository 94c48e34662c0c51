package extension

import (
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPageListsNames(t *testing.T) {
	page, err := os.ReadFile("../../../docs/contributors/internals/protocol-additions.md")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, name := range []string{SilenceFeature, MinISRFeature, DisksRackPrefix, RollSoftware, BackupLogger, MirrorHeader} {
		want = append(want, "`"+name+"`")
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
	DiskHealth.SetJSON(&tags, 7)
	LogEnds.Set(&tags, nil)
	if tags.Len() != 1 || LogEnds.GetJSON(&tags, &got) {
		t.Error("a field without a value is present")
	}
	LogEnds.Set(&tags, []byte("{"))
	if LogEnds.GetJSON(&tags, &got) {
		t.Error("a malformed field was accepted")
	}
	if !DiskHealth.GetJSON(&tags, &got) || got != 7 {
		t.Errorf("got %d, want 7", got)
	}
}
