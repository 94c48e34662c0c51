package node_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// search returns the offsets of the matches, and where a search that has met a limit goes on.
func (u *consoleUser) search(query string) (offsets []int64, next int64) {
	u.t.Helper()
	resp := u.send("/console/api/watch/search?topic=t&"+query, "")
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var event struct {
			Error string
			Data  struct {
				Messages []struct{ Offset int64 }
				Offset   int64
				Ended    bool
			}
		}
		_ = json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data: ")), &event) // some lines are empty
		for _, m := range event.Data.Messages {
			offsets = append(offsets, m.Offset)
		}
		if event.Data.Ended {
			return offsets, event.Data.Offset
		}
		if event.Error != "" {
			break
		}
	}
	u.t.Fatalf("%s: %s %s", query, resp.Status, lines.Text())
	return nil, 0
}

func TestConsoleSearch(t *testing.T) {
	t.Parallel()
	n := start(t, format(t, withHTTP, "log.retention.ms=-1"))
	defer stop(t, n)
	cl := client(t, n)
	createOn(t, cl, 1)
	var records []*kgo.Record
	for i := range 150 {
		records = append(records, &kgo.Record{Topic: "t", Timestamp: time.UnixMilli(int64(1000 + i)), Key: fmt.Append(nil, "k", i), Value: fmt.Appendf(nil, "order %d.", i)})
	}
	records[7].Headers = []kgo.RecordHeader{{Key: "trace", Value: []byte("a=b")}}
	records[8].Headers = []kgo.RecordHeader{{Key: "trace"}}
	records[30].Timestamp = records[20].Timestamp // from a producer that had to retry
	records[130].Timestamp = records[20].Timestamp.Add(time.Hour)
	records[140].Timestamp = records[20].Timestamp
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	u := newConsoleUser(t, n)
	f := func(query string, want ...int64) {
		t.Helper()
		if got, _ := u.search(query); !slices.Equal(got, want) {
			t.Errorf("%s: found %v, want %v", query, got, want)
		}
	}
	f("by=key&text=k1", 1)
	f("by=text&text=k149", 149)
	f("by=text&text=order+47.", 47)
	f("by=text&text=a%3Db", 7)
	f("by=header&text=trace", 7, 8)
	f("by=header&text=trace%3Da%3Db", 7)
	f("by=text&text=order&from=1020&until=1021", 20, 21, 30)
	f("by=text&text=order&from=1020&until=1021&unordered", 20, 21, 30, 140)
	f("by=text&text=order&from=9000000")
	first, next := u.search("by=text&text=order")
	rest, _ := u.search(fmt.Sprint("by=text&text=order&partition=0&offset=", next))
	if len(first) != 100 || len(rest) != 50 || rest[0] != 100 {
		t.Errorf("found %v, and then %v", first, rest)
	}
	u.expect("watch/search?topic=t&by=text", "", "400 give a text")
	u.expect(searchRecords+"&from=2&until=1", "", "400 the range of time ends")
}
