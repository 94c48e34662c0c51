package maintain

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func TestAcknowledgeLossWithACLs(t *testing.T) {
	t.Parallel()
	v := clitest.StartSecured(t, "highwater.scrub.interval.ms=100")
	allow := func(operation string) {
		v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --cluster --operation "+operation, "Adding")
	}
	writer := application(t, v.Addr, "shop", kgo.SASL(plain.Auth{User: "admin", Pass: "p"}.AsMechanism()))
	for _, topic := range []string{"a", "b"} { // each record gets a segment, and two lose it
		v.Until("admin", admin.RunTopics, "--create --config internal.segment.bytes=100 --topic "+topic, "Created")
		for range 5 {
			writeOne(t, writer, topic)
		}
		for _, base := range []int64{1, 3} {
			must.Succeed(t, os.Truncate(filepath.Join(v.Dir, topic+"-0", logfile.SegmentName(base, logfile.LogSuffix)), 0))
			command := fmt.Sprintf("acknowledge-loss --bootstrap-server … --topic %s --partition 0 --offsets %d-%[2]d`", topic, base)
			wait.For(t, "the end of the repair", func() error { // an attempt that fails withdraws its loss
				if out := v.Until("admin", RunDoctor, "--watch 1ms", command); strings.Contains(out, "damaged on this broker") {
					return errors.New(out)
				}
				return nil
			})
		}
	}
	expect := func(user, args, want string, left int) {
		t.Helper()
		v.Until(user, RunAcknowledgeLoss, args, want)
		if out := v.Until("admin", RunDoctor, "--watch 1ms", "Examined"); strings.Count(out, "Acknowledge it") != left {
			t.Errorf("after %s:\n%s", args, out)
		}
	}
	expect("ops", "--all --yes", "needs Alter", 4)
	allow("Describe")
	expect("ops", "--all --yes", "broker 1: the user needs Alter", 4)
	allow("Alter")
	expect("ops", "--all --partition 0 --yes", "either --all, or", 4)
	expect("ops", "--topic a --partition 0 --offsets 0-99 --yes", "No broker reports such a loss", 4)
	expect("ops", "--topic a --partition 0 --offsets 1-1", "Nothing was changed", 4)
	expect("ops", "--topic a --partition 0 --offsets 1-1 --yes", "Acknowledged 1 range", 3)
	expect("ops", "--all --topic b --yes", "Acknowledged 2 ranges", 1)
	expect("ops", "--all --yes", "Acknowledged 1 range", 0)
}
