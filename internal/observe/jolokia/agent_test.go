package jolokia

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func agent() *Agent {
	return &Agent{Collect: func(_ context.Context, b *Beans) {
		add := func(typ, name, more, attribute string, value any) {
			if b.Wants("k", typ, name) {
				b.Add("k:type="+typ+",name="+name+more, attribute, value)
			}
		}
		add("T", "A", "", "Count", int64(3))
		add("T", "A", "", "Value", math.NaN())
		add("T", "B", ",dir="+Quote("/a,*"), "Count", 1e7)
	}}
}

// ask returns the value or the status and the error of each response. A text that doesn't begin
// with a slash is a body.
func ask(t testing.TB, a *Agent, text string) string {
	t.Helper()
	r := httptest.NewRequest("POST", Path, strings.NewReader(text))
	if strings.HasPrefix(text, "/") {
		r = httptest.NewRequest("GET", Path+text, nil)
	}
	w := httptest.NewRecorder()
	a.ServeHTTP(w, r)
	body := w.Body.String()
	if body[0] != '[' {
		body = "[" + body + "]"
	}
	var responses []struct {
		Status int
		Error  string
		Value  json.RawMessage
	}
	if err := json.Unmarshal([]byte(body), &responses); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	var got []string
	for _, r := range responses {
		got = append(got, string(r.Value))
		if r.Status != 200 {
			got[len(got)-1] = fmt.Sprint(r.Status, " ", r.Error)
		}
	}
	return strings.Join(got, " | ")
}

// TestRequests expects the values and statuses of Jolokia 2.4.3, except that it refuses more.
func TestRequests(t *testing.T) {
	f := func(request, want string) {
		t.Helper()
		got := ask(t, agent(), request)
		if start, ok := strings.CutSuffix(want, "…"); got != want && (!ok || !strings.HasPrefix(got, start)) {
			t.Errorf("%.200s:\n got %.300s\nwant %s", request, got, want)
		}
	}
	const b = `"k:dir=\"/a,\\*\",name=B,type=T"`
	f("/", `{"agent":…`)
	f("/version", `{"agent":…`)
	f("/read/k:type=T,name=A", `{"Count":3,"Value":null}`)
	f("/read/k:name=A,type=T/Count", "3")
	f("/?p=/read/k:name=A,type=T/Count", "3")
	f("/read/k:name=A,type=T/Count,Value", `{"Count":3,"Value":null}`)
	f("/read/k:name=A,type=T/X", "404 javax.management.AttributeNotFoundException : No such attribute: X")
	f("/read/k:name=A,type=T/X,Count?ignoreErrors=true", `{"Count":3,"X":{".error":true,…`)
	f("/read/k:type=T,name=B,dir=!%22!/a,%5C*!%22/Count", "1.0E7")
	f("/read/k:*/Count,X", `{`+b+`:{"Count":1.0E7},"k:name=A,type=T":{"Count":3}}`)
	f("/read/k:*/Count/*/Count", `{`+b+`:1.0E7,"k:name=A,type=T":3}`)
	f("/read/*:type=T,name=%3F?canonicalNaming=false", `{"k:type=T,name=A":{"Count":3,"Value":null}}`)
	f("/read/k:*/X", "400 java.lang.IllegalArgumentException : No matching attributes…")
	f("/read/x:*", "404 javax.management.InstanceNotFoundException : No MBean with pattern x:*…")
	f("/read/k:type=T", "404 javax.management.InstanceNotFoundException : k:type=T")
	f("/read/nonsense", "400 java.lang.IllegalArgumentException : Invalid object name. Key properties cannot be empty")
	f("/search/k:dir=*,*", "["+b+"]")
	f("/search/x:*", "[]")
	f("/list?maxDepth=1", `{"k":1}`)
	f("/list/k?maxDepth=2", `{"dir=\"/a,\\*\",name=B,type=T":1,"name=A,type=T":1}`)
	f("/list/k/type=T,name=A/attr/Count/type", `"long"`)
	f("/list/x", "{}")
	f(`[{"type":"READ","mbean":"k:type=T,name=A","attribute":["Count"]}, {"type":"x"}, {"type":"read","mbean":"k:type=T,name=A","path":"Count"}]`,
		`{"Count":3} | 400 java.lang.IllegalArgumentException : No type with name 'x' exists; use read, search, list or version | 3`)
	f(`{"type":"search","mbean":"k:name=A,*","config":{"canonicalNaming":false}}`, `["k:type=T,name=A"]`)
	f(`[]`, "")

	f("/write/k:type=T,name=A/Count/4", "403…")
	f(`{"type":"exec","mbean":"k:type=T,name=A","operation":"x"}`, "403…")
	f(`{"type":"read","mbean":"k:*","target":{"url":"x"}}`, "400 java.lang.IllegalArgumentException : this agent is not a proxy…")
	f(`{"type":"read","mbean":"k:*","attribute":[1]}`, "400…")
	f(`{"type":"search","mbean":"k:a=`+strings.Repeat("*", maxNameBytes)+`"}`, "400…")
	f(`{`, "400…")
	f(``, "400…")
	f(`{"type":"version"}`+strings.Repeat(" ", maxBodyBytes), "400 java.lang.IllegalArgumentException : the body has more than…")
	f(`[`+strings.Repeat(`{"type":"version"},`, maxRequests)+`{}]`, "400 java.lang.IllegalArgumentException : the body has 2001 requests…")
}

func TestRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		count, perSecond, last := int64(6000), int64(10), time.Now()
		a := &Agent{Started: last.Add(-time.Minute), Collect: func(_ context.Context, b *Beans) {
			count, last = count+perSecond*int64(time.Since(last)/time.Second), time.Now()
			b.AddMeter("k:type=T", count, "bytes", time.Second)
		}}
		f := func(after time.Duration, attribute, want string, takes time.Duration) {
			t.Helper()
			<-time.After(after)
			start := time.Now()
			if got := ask(t, a, "/read/k:type=T/"+attribute); !strings.HasPrefix(got, want) || time.Since(start) != takes {
				t.Errorf("%s is %s after %v, want %s", attribute, got, time.Since(start), want)
			}
		}
		f(0, "MeanRate", "100.0", 0)
		f(0, "OneMinuteRate", "10.0", time.Second)
		f(0, "FiveMinuteRate", "10.0", 0)
		perSecond = 0
		f(time.Minute, "OneMinuteRate", "3.678", 0)
		f(4*time.Minute, "FiveMinuteRate", "3.678", 0)
		perSecond = 7
		f(time.Hour, "FifteenMinuteRate", "7.0", time.Second)
		count, perSecond = 0, 2
		f(time.Second, "OneMinuteRate", "2.0", time.Second)
	})
}

func FuzzRequest(f *testing.F) {
	f.Add(`[{"type":"list","path":"k/name=*,*/attr","config":{"maxDepth":4}},{"type":"read","mbean":"k:dir=\"*\",*","path":"*"}]`)
	f.Fuzz(func(t *testing.T, body string) { ask(t, agent(), " "+body) })
}
