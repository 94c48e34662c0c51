package dev

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestScrapeNodes(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/metrics" {
			http.Error(w, "two\nlines", http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, "# HELP a A.\n# TYPE a gauge\na 1\n# HELP b B.\n# TYPE b summary\nb_count{x=\"{ %s\"} 2\n", r.URL.Query().Get("profile"))
	}))
	defer node.Close()
	scrape := func(urls ...string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		scrapeNodes(urls)(w, httptest.NewRequest(http.MethodGet, "/metrics?profile=p", nil))
		return w
	}
	const want = `# HELP a A.
# TYPE a gauge
a{instance="node-1"} 1
a{instance="node-3"} 1
# HELP b B.
# TYPE b summary
b_count{instance="node-1",x="{ p"} 2
b_count{instance="node-3",x="{ p"} 2
`
	missing, got, _ := strings.Cut(scrape(node.URL+"/metrics", node.URL, node.URL+"/metrics").Body.String(), "\n")
	if got != want || !strings.HasPrefix(missing, "# node 2 is missing") {
		t.Errorf("got\n%s\n%s", missing, got)
	}
	if w := scrape(node.URL); w.Code != http.StatusBadGateway {
		t.Errorf("without any node: status %d", w.Code)
	}
}
