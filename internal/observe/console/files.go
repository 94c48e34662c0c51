package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
)

// dist is built from the folder web by make console. It is committed, so that Go alone builds the
// binary.
//
//go:embed dist
var dist embed.FS

var fileTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml",
}

// serveFile sends a script, a style sheet, or the one document that all pages share.
func serveFile(w http.ResponseWriter, r *http.Request) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		return refuse(http.StatusMethodNotAllowed, "use GET")
	}
	name, isFile := strings.CutPrefix(r.URL.Path, filesPath)
	if !isFile {
		name = "index.html"
	}
	content, err := dist.ReadFile("dist/" + name)
	if err != nil {
		return refuse(http.StatusNotFound, "unknown path")
	}
	if !isFile { // all addresses are relative, so that a proxy may add a prefix
		up := "./" + strings.Repeat("../", strings.Count(r.URL.EscapedPath(), "/")-1)
		content = bytes.Replace(content, []byte(`<base href="./"`), []byte(`<base href="`+up+`"`), 1)
	}
	h, tag := w.Header(), fmt.Sprintf(`W/"%.8x"`, sha256.Sum256(content))
	h.Set("Content-Type", fileTypes[path.Ext(name)])
	h.Set("Cache-Control", "private, no-cache")
	h.Set("ETag", tag)
	h.Set("Vary", "Accept-Encoding")
	switch { // a write only fails if the client is gone
	case r.Header.Get("If-None-Match") == tag:
		w.WriteHeader(http.StatusNotModified)
	case strings.Contains(r.Header.Get("Accept-Encoding"), "gzip"):
		h.Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		_, _ = z.Write(content)
		_ = z.Close()
	default:
		_, _ = w.Write(content)
	}
	return nil
}
