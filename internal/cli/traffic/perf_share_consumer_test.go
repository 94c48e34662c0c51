package traffic

import (
	"regexp"
	"testing"
)

func TestShareConsumerPerf(t *testing.T) {
	t.Parallel()
	v := startShareNode(t)
	f := func(wantStatus int, want string, args ...string) {
		t.Helper()
		status, out := v.Run(t.Context(), RunShareConsumerPerf, nil, append([]string{"--topic", "a", "--group", "g", "--date-format", "'T'", "--hide-header"}, args...)...)
		if status != wantStatus || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
		}
	}
	v.Expect("offset_reset_strategy_set", RunVerifiableShareConsumer, "--topic", "none", "--group-id", "g", "--offset-reset-strategy", "earliest", "--max-messages", "0")
	// A member without records must not wait for the timeout once the others have read enough.
	f(0, `(?s)Share consumer 1 having client id c-1 .*Share consumer 2 having client id c-2 [^\n]*\nT, T, 0.0000, \S+, \S+, 4, \d+\n.*consumer-share-fetch-manager-metrics:records-consumed-total:\{client-id=c-2\}`,
		"--num-records", "4", "--threads", "2", "--show-consumer-stats", "--print-metrics", "--command-property", "client.id=c", "--timeout", "3600000")
	// All records have been accepted.
	f(0, `^WARNING: Exiting before .* \(300 ms\) .*\nT, T, 0.0000, 0.0000, 0.0000, 0, \d+\n$`, "--num-records", "1", "--timeout", "300")
	f(1, "--threads must be at least 1", "--num-records", "1", "--threads", "0")
	f(1, "Reporting interval must be greater than 0", "--num-records", "1", "--reporting-interval", "0")
}
