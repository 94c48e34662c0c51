package lagloop

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/pin"
)

// TestFormats pins what brokers of different releases ask each other.
func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{"question": pin.JSON[question](), "answer": pin.JSON[answer]()})
}
