package node

import (
	"fmt"
	"testing"
)

func TestClientIDForgesNoKey(t *testing.T) {
	var got string
	quotingClients(func(_ string, args ...any) { got = fmt.Sprint(args) })("", "clientId", "x host=y", "host", "z", "epoch", 1)
	if got != `[clientId "x host=y" host z epoch 1]` {
		t.Error(got)
	}
}
