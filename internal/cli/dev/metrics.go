package dev

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// scrapeTime keeps a frozen node from failing the scrape. Prometheus waits for 10 s.
const scrapeTime = 5 * time.Second

// metricsListener returns the URL of a node's metrics, and the overrides that give the node an HTTP
// listener. A listener in the node's file stays as it is.
func metricsListener(file string) (url string, overrides []string, err error) {
	if c, err := serve.ReadConfig(file, nil); err == nil { // the node explains a bad file
		if own, _ := c.HTTP(); own != nil {
			return "http://" + net.JoinHostPort(cmp.Or(own.Host, "127.0.0.1"), strconv.Itoa(own.Port)) + "/metrics", nil, nil
		}
	}
	ports, err := freeport.Find(1)
	if err != nil {
		return "", nil, err
	}
	listener := fmt.Sprint("http://127.0.0.1:", ports[0])
	return listener + "/metrics", []string{"highwater.http.listener=" + listener}, nil
}

// scrapeNodes serves the metrics of the nodes 1, 2, … as one text, with the label instance.
func scrapeNodes(urls []string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), scrapeTime)
		defer cancel()
		texts, errs := make([]string, len(urls)), make([]error, len(urls))
		var wg sync.WaitGroup
		for i, url := range urls {
			wg.Go(func() { texts[i], errs[i] = scrapeNode(ctx, url+"?"+r.URL.RawQuery) })
		}
		wg.Wait()
		var all families
		missing := ""
		for i, text := range texts {
			if errs[i] != nil {
				missing += fmt.Sprintf("# node %d is missing: %q\n", i+1, errs[i].Error())
				continue
			}
			all.add(text, fmt.Sprintf(`instance="node-%d"`, i+1))
		}
		if len(all.order) == 0 {
			http.Error(w, missing, http.StatusBadGateway)
			return
		}
		observe.SendMetrics(w, r, func(to io.Writer) error {
			_, err := io.WriteString(to, missing+all.String())
			return err
		})
	}
}

func scrapeNode(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", url, strings.TrimSpace(string(body)))
	}
	return string(body), err
}

// families joins texts in Prometheus' format, in which the samples of a family must be adjacent.
type families struct {
	order  []*strings.Builder
	byName map[string]*strings.Builder
}

// add gives each sample of a node's text another label. Each family begins with its help.
func (f *families) add(text, label string) {
	if f.byName == nil {
		f.byName = map[string]*strings.Builder{}
	}
	family, isNew := new(strings.Builder), false
	for line := range strings.Lines(text) {
		if help, ok := strings.CutPrefix(line, "# HELP "); ok {
			name, _, _ := strings.Cut(help, " ")
			isNew = f.byName[name] == nil
			if isNew {
				f.byName[name] = new(strings.Builder)
				f.order = append(f.order, f.byName[name])
			}
			family = f.byName[name]
		}
		if line[0] != '#' {
			family.WriteString(withLabel(line, label))
		} else if isNew {
			family.WriteString(line)
		}
	}
}

func (f *families) String() string {
	var text strings.Builder
	for _, family := range f.order {
		text.WriteString(family.String())
	}
	return text.String()
}

func withLabel(sample, label string) string {
	if name, rest, ok := strings.Cut(sample, "{"); ok {
		return name + "{" + label + "," + rest
	}
	return strings.Replace(sample, " ", "{"+label+"} ", 1)
}
