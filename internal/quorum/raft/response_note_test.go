package raft

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kerr"
)

func TestWrongNodeIsNamed(t *testing.T) {
	r := &Raft{cfg: Config{ID: 1}}
	r.common(time.Time{}, Node{ID: 2, Host: "b", Port: 9093}, kerr.InvalidVoterKey.Code, -1, 0, nil)
	for _, want := range []string{"duplicate node.id", "host b port 9093 expectedId 2 idOfThisNode 1"} {
		if got := fmt.Sprint(r.ready.Notes); !strings.Contains(got, want) {
			t.Errorf("noted %s, want %s", got, want)
		}
	}
}
