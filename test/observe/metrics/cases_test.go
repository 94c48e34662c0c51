//go:build integration

package metrics

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/alerttest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestAlertCases uses invented series. Package alerttest compares them with real ones.
func TestAlertCases(t *testing.T) {
	for _, file := range alerttest.Files() {
		if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	}
}

// awaitInputs waits until the nodes have served each series of the cases.
func (c *cluster) awaitInputs() {
	// This cluster has no TLS. The tests of node and observe look for the certificates.
	_, inputs := alerttest.Inputs(c.t, "alerts.yaml").Split("_certificate_")
	wait.For(c.t, "the series of the alerts' tests", func() error {
		var scraped strings.Builder
		for _, address := range c.http {
			resp, err := http.Get("http://" + address + "/metrics")
			if err != nil {
				return err
			}
			_, err = io.Copy(&scraped, resp.Body)
			resp.Body.Close()
			if err != nil {
				return err
			}
		}
		inputs = inputs.MissingIn(scraped.String())
		if len(inputs) > 0 {
			return fmt.Errorf("no node serves %s", inputs)
		}
		return nil
	})
}
