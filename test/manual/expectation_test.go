//go:build integration

package manual

import "testing"

func TestMatches(t *testing.T) {
	f := func(want bool, output, shown string, options ...Option) {
		t.Helper()
		if got := expect(options).matches(output, shown); got != want {
			t.Errorf("%q matches %q: got %v", output, shown, got)
		}
	}
	f(true, "", "")
	f(false, "error\n", "")
	f(true, "a \t b\n\nc\n", "a b\nc")
	f(false, "a\nb\n", "a")
	f(false, "3 brokers", "2 brokers")
	f(false, "axb", "a.b")

	f(true, "a\nb\nc\nd", "a\n...\nd\n...")
	f(false, "a\nb\nc", "a\n...\nd")
	f(true, "a b c d", "a … d")
	f(false, "a b\nc d", "a … d")

	f(true, "at 2026-01-02T03:04:05.678Z for 1m2.5s", "at 2027-11-12T13:14:15Z for 20ms")
	f(false, "for 03:04:05", "for 20ms")
	f(true, "id abcdefghijklmnopqrstuv.", "id q1Sh-9_ISia_zwGINzRvyQ.")
	f(false, "id none", "id q1Sh-9_ISia_zwGINzRvyQ")
	f(false, "INVALID_PRODUCER_EPOCH", "NOT_LEADER_OR_FOLLOWER")
	f(false, "__transaction_state-10", "__transaction_state-11")

	f(true, "Leader:\t1 Isr: 1", "Leader: 2 Isr: 1", Vary(`Leader: \d`))
	f(false, "Leader: none", "Leader: 2", Vary(`Leader: \d`))
	f(true, "ID LAG\n1 5", "ID LAG\n1 7", VaryColumns("LAG"))
	f(false, "ID LAG\n2 5", "ID LAG\n1 7", VaryColumns("LAG"))
	f(false, "ID LAG\nend\n1 5", "ID LAG\nend\n1 7", VaryColumns("LAG"))
	f(false, "a\nb", "b\na")
	f(true, "a\nb", "b\na", AnyOrder())
}
