package serve

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/client"
)

func TestContainerLevels(t *testing.T) {
	env := map[string]string{"KAFKA_LOG4J_ROOT_LOGLEVEL": "WARN", "KAFKA_LOG4J_LOGGERS": "kafka.controller=INFO, state.change.logger=trace"}
	want := []client.Property{{Key: "root", Value: "WARN"}, {Key: "kafka.controller", Value: "INFO"}, {Key: "state.change.logger", Value: "trace"}}
	if got := containerLevels(env); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
