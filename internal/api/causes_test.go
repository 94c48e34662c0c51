package api

import (
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestVagueCodeLeavesItsCause(t *testing.T) {
	f := func(err, want error) {
		t.Helper()
		var got error
		refuse(&rpc.Request{Key: int16(kmsg.Heartbeat), Conn: &rpc.Conn{LogCause: func(_ int16, cause error) { got = cause }}}, kmsg.NewPtrHeartbeatRequest(), err)
		if !errors.Is(got, want) {
			t.Errorf("%v: logged %v, want %v", err, got, want)
		}
	}
	f(io.EOF, io.EOF)
	f(kerr.KafkaStorageError.With("why"), kerr.KafkaStorageError)
	f(kerr.UnknownServerError, nil) // its source has logged the cause
	f(kerr.NotCoordinator.With("why"), nil)
}
