package cli

import (
	"io"
	"net"
	"testing"
)

// TestSilentServer verifies that the admin client tries the next bootstrap server if the first one
// accepts connections but never responds.
func TestSilentServer(t *testing.T) {
	v := startTestNode(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	a, err := newAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", silent.Addr().String() + "," + v.addr}, {"default.api.timeout.ms", "3000"}, {"request.timeout.ms", "3000"}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if _, err := a.listGroups(nil, nil); err != nil {
		t.Errorf("list groups: %v", err)
	}
}
