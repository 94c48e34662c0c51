package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
)

func TestWarningHidesTheLoginOfAURL(t *testing.T) {
	var log strings.Builder
	n := &Node{shared: &shared{log: slog.New(slog.NewTextHandler(&log, nil))}}
	n.warnOnce("check this dynamic config", config.Notice{Value: "https://ann:secret@idp/keys"})
	if !strings.Contains(log.String(), "https://[hidden]@idp/keys") {
		t.Error(log.String())
	}
}
