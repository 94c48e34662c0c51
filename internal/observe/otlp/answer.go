package otlp

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highwater/highwater/internal/duration"
)

// answer is the outcome of one request.
type answer struct {
	status  int           // 0 if the endpoint didn't answer
	err     error         // nil if it has accepted all data points
	warning string        // its remark on points that it has accepted
	wait    time.Duration // how long it wants no requests
}

// maxWait limits Retry-After, so that a wrong value doesn't end the export. It is a guess.
const maxWait = 5 * time.Minute

func answerOf(resp *http.Response) answer {
	a := answer{status: resp.StatusCode}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10)) // the status counts without it
	if resp.StatusCode/100 != 2 {
		a.err = errors.New("the endpoint answered " + resp.Status)
		if retriable(a.status) {
			a.wait = retryAfter(resp.Header.Get("Retry-After"))
		}
		return a
	}
	// The response has partial_success, with rejected_data_points and error_message.
	_, partial := field(body, 1)
	rejected, _ := field(partial, 1)
	_, message := field(partial, 2)
	if rejected > 0 {
		a.err = fmt.Errorf("the endpoint rejected %d data points: %.200q", rejected, message)
	} else if len(message) > 0 {
		a.warning = fmt.Sprintf("%.200s", message)
	}
	return a
}

// retryAfter parses seconds or a date (RFC 9110, section 10.2.3).
func retryAfter(text string) time.Duration {
	if at, err := http.ParseTime(text); err == nil {
		return min(time.Until(at), maxWait)
	}
	seconds, _ := strconv.ParseUint(text, 10, 32) // 0 if it is no number, and the largest if it is too large
	return min(duration.Of(int64(seconds), time.Second), maxWait)
}

// field returns a field of a protobuf message, as a number or as bytes. Both are zero if the
// message lacks it, or is damaged before it.
func field(message []byte, number protowire.Number) (value uint64, content []byte) {
	for {
		found, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return 0, nil
		}
		if found == number {
			_, _, tagSize := protowire.ConsumeTag(message)
			switch kind {
			case protowire.VarintType:
				value, _ = protowire.ConsumeVarint(message[tagSize:])
			case protowire.BytesType:
				content, _ = protowire.ConsumeBytes(message[tagSize:])
			}
			return value, content
		}
		message = message[size:]
	}
}
