package otlp

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/config"
)

// endpoint returns the status for a body. With 0, it never answers.
type endpoint func(body string) int

func (e endpoint) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	status := e(string(body))
	if status == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: status, Status: fmt.Sprint(status), Body: http.NoBody, Header: http.Header{"Location": {"/elsewhere"}}}, nil
}

func TestExporter(t *testing.T) {
	f := func(pushes []string, want Stats, wantRequests int, answer func(request int, body string) int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			e := New(&Endpoint{URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1", RawQuery: "key=secret"}, Header: http.Header{}}, slog.New(slog.NewTextHandler(&log, nil)))
			requests := 0
			e.client.Transport = endpoint(func(body string) int {
				requests++
				return answer(requests, body)
			})
			for _, p := range pushes {
				e.Export([]byte(p))
			}
			e.Start()
			<-time.After(time.Hour)
			e.Stop(t.Context())
			if got := e.Stats(); got != want || requests != wantRequests {
				t.Errorf("%+v after %d requests, want %+v after %d", got, requests, want, wantRequests)
			}
			if strings.Contains(log.String(), "dropping") != (want.Failed+want.Rejected > 0) || strings.Contains(log.String(), "secret") {
				t.Errorf("the log is %s", &log)
			}
		})
	}
	always := func(status int) func(int, string) int { return func(int, string) int { return status } }
	four := []string{"a", "b", "bad", "c"}
	f(four, Stats{Exported: 4}, 1, always(200))
	f(four, Stats{Rejected: 4}, 1, always(401))
	f(four, Stats{Rejected: 4}, 1, always(307))
	f(four, Stats{Failed: 4}, attempts, always(0))
	f(four, Stats{Exported: 4}, 3, func(request int, _ string) int { return []int{503, 429, 200}[request-1] })
	f(four, Stats{Exported: 3, Rejected: 1}, 5, func(_ int, body string) int {
		if strings.Contains(body, "bad") {
			return 400
		}
		return 200
	})
	large := strings.Repeat("x", queueBytes/2)
	f([]string{"old", large, large}, Stats{Exported: 2, Displaced: 1}, 2, always(200))
}

type roundTrip func() *http.Response

func (f roundTrip) RoundTrip(*http.Request) (*http.Response, error) { return f(), nil }

// The endpoint gives the first answer to the first requests, and accepts the others.
func TestAnswers(t *testing.T) {
	f := func(requests, status int, retryAfter, body string, want Stats, wantTimes, wantLog string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			var times []time.Duration
			begin := time.Now()
			e := New(&Endpoint{URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, Header: http.Header{}}, slog.New(slog.NewTextHandler(&log, nil)))
			e.client.Transport = roundTrip(func() *http.Response {
				times = append(times, time.Since(begin))
				if len(times) > requests {
					return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}
				}
				return &http.Response{StatusCode: status, Header: http.Header{"Retry-After": {retryAfter}}, Body: io.NopCloser(strings.NewReader(body))}
			})
			e.Export([]byte("a"))
			e.Start()
			synctest.Wait()
			e.Export([]byte("b"))
			<-time.After(time.Hour)
			e.Stop(t.Context())
			if got := e.Stats(); got != want || fmt.Sprint(times) != wantTimes || !strings.Contains(log.String(), wantLog) {
				t.Errorf("%d %q %q: %+v at %v; %s", status, retryAfter, body, got, times, &log)
			}
		})
	}
	both := Stats{Exported: 2}
	f(1, 429, "30", "", both, "[0s 30s 30s]", "")
	f(1, 503, "Sat, 01 Jan 2000 00:00:20 GMT", "", both, "[0s 20s 20s]", "")
	f(1, 503, "99999999999999999999", "", both, "[0s 5m0s 5m0s]", "")
	for _, useless := range []string{"", "0", "-1", "soon"} {
		f(1, 503, useless, "", both, "[0s 1s 1s]", "")
	}
	f(attempts, 429, "10", "", Stats{Exported: 1, Failed: 1}, "[0s 10s 20s 30s 40s]", "dropping")

	const partial = "\x0a\x07\x08\x03\x12\x03old"
	f(1, 200, "", partial, Stats{Exported: 1, Rejected: 1}, "[0s 0s]", `rejected 3 data points: \"old\"`)
	f(1, 200, "", "\x0a\x05\x12\x03old", both, "[0s 0s]", "old") // only a warning
	f(1, 200, "", "OK", both, "[0s 0s]", "")
	for n := range partial {
		f(1, 200, "", partial[:n], both, "[0s 0s]", "")
	}
}

func TestSilentEndpointDelaysNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := New(&Endpoint{URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, Header: http.Header{}}, slog.New(slog.DiscardHandler))
		e.client.Transport = endpoint(func(string) int { return 0 })
		e.Start()
		begin, push := time.Now(), make([]byte, batchBytes)
		for range 30 {
			e.Export(push)
			synctest.Wait()
		}
		if s := e.Stats(); time.Since(begin) != 0 || s != (Stats{Displaced: 13, QueuedBytes: queueBytes}) {
			t.Errorf("%+v after %v", s, time.Since(begin))
		}
		e.Stop(t.Context())
		if time.Since(begin) != stopTime {
			t.Errorf("Stop took %v", time.Since(begin))
		}
	})
}

func TestEndpointOf(t *testing.T) {
	f := func(address, headers, want string) {
		t.Helper()
		c, err := config.NewBroker(config.NewProperties(map[string]string{
			"process.roles": "broker", "node.id": "1", "controller.quorum.voters": "2@127.0.0.1:1", "controller.listener.names": "CONTROLLER",
			"highwater.telemetry.otlp.endpoint": address, "highwater.telemetry.otlp.headers": headers,
		}))
		if err != nil {
			t.Fatal(err)
		}
		e, err := EndpointOf(c)
		if got := fmt.Sprint(e, err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f("", "", "<nil> <nil>")
	f("http://127.0.0.1:1", " a = Basic%20x== ,b=%2C", "http://127.0.0.1:1/v1/metrics map[A:[Basic x==] B:[,] ")
	f("https://127.0.0.1/otlp", "", "https://127.0.0.1/otlp map")
	f("127.0.0.1:4318", "", "write a URL")
	f("http://u:hunter2@127.0.0.1", "", "move the user and password")
	f("http://127.0.0.1", "a=b,Authorization: hunter2", "entry 2 is not")
	f("http://127.0.0.1", "a=hunter2%0A", "entry 1 is not")
}
