package lagloop

import (
	"testing"

	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/testkit/pin"
)

// TestFormats pins what brokers of different releases ask each other.
func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{"question": pin.JSON[lag.Question](), "answer": pin.JSON[lag.Answer]()})
}
