package serve

import (
	"fmt"
	"net"
	"os"
)

// notifySystemd sends the state of this process to systemd, such as READY=1 once a node accepts
// requests (sd_notify(3)). It does nothing unless a unit with Type=notify started the process.
func notifySystemd(state string) error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	c, err := net.Dial("unixgram", socket)
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	defer c.Close()
	if _, err := c.Write([]byte(state)); err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	return nil
}
