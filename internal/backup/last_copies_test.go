package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// pointWith reads words about topics with one partition. "a5" ends at offset 5, and "A5" is another
// topic of that name. "a5!" is behind, "a-" is omitted, "a?" is unreadable, and "a5=" lacks its
// configs.
func pointWith(words string) *Point {
	p := new(Point)
	for word := range strings.FieldsSeq(words) {
		topic := strings.ToLower(word[:1])
		if end := word[1] - '0'; end <= 9 {
			p.Logs = append(p.Logs, Log{Topic: topic, TopicID: kafka.TopicID{word[0]}, End: int64(end)})
		}
		lack, has := map[byte]Lack{
			'!': {Kind: Behind, Names: []string{topic + "-0"}},
			'-': {Kind: Omitted, Names: []string{topic}},
			'?': {Kind: Denied, Text: TopicsUnreadable, Names: []string{topic}},
			'=': {Kind: Denied, Text: "These configs are missing.", Names: []string{topic}},
		}[word[len(word)-1]]
		if has {
			p.Lacks = append(p.Lacks, lack)
		}
	}
	return p
}

func TestLastCopies(t *testing.T) {
	// The points begin with the newest. The topic g is given up.
	f := func(want string, points ...string) {
		t.Helper()
		c := NewLastCopies(pointWith(points[0]), func(topic string) bool { return topic == "g" })
		var got []string
		for i, words := range points[1:] {
			if p := pointWith(words); !c.Done() && !c.PassesOver(&p.Summary) {
				for _, name := range c.Take(p) {
					got = append(got, fmt.Sprint(i+1, name.Topic))
				}
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: got %v, want %s", points, got, want)
		}
	}
	f("", "a5", "a4 b4")
	f("", "a5=", "a4")
	f("2a", "a5!", "a5!", "a4", "a3")
	f("1a 3a", "a0!", "a5!", "a5!", "a4", "a3")
	f("2a", "a-", "a?", "a4=", "a3")
	f("2a", "a0!", "a-", "a4")
	f("1a 2a", "a-", "a5!", "a4")
	f("1a 2b", "a- b0!", "a1 b0!", "a1 b1")
	f("", "a0!", "A4")
	f("", "a-", "b1", "A4")
	f("", "a0!", "b1", "a4")
	f("", "g-", "g4")
	f("1a", "a0! g0!", "a4 g4")
}

func TestJudge(t *testing.T) {
	judge := func(words string) Verdict { return Judge(&pointWith(words).Summary) }
	for words, whole := range map[string]bool{"a1": true, "a1=": true, "a1!": false, "a-": false, "a?": false} {
		if v := judge(words); v.Whole() != whole || v.Lacks(kafka.TopicPartition{Topic: "a"}) == whole {
			t.Errorf("%s: %+v", words, v)
		}
	}
	bestFirst := []string{"a1 b1", "a1= b1=", "a1 b-", "a1! b-"}
	for i, worse := range bestFirst[1:] {
		if judge(bestFirst[i]).Compare(judge(worse)) >= 0 {
			t.Errorf("%s is no better than %s", bestFirst[i], worse)
		}
	}
	if v := Judge(&Summary{Lacks: []Lack{{Kind: Deleted, Names: []string{"a-0"}}, {Kind: Expired}, {Kind: Forked}}}); v.Compare(Verdict{}) != 0 {
		t.Errorf("the cluster's own losses count: %+v", v)
	}
}
