package objstoretest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"time"
)

type request struct {
	Call
	bucket    string
	hostStyle bool
	query     url.Values
	header    http.Header
	body      []byte
}

type response struct {
	status int
	header http.Header
	body   []byte
}

func failure(status int, code, message string) *response {
	return &response{status: status, body: fmt.Appendf(nil, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, html.EscapeString(message))}
}

func success(format string, args ...any) *response {
	return &response{http.StatusOK, http.Header{}, fmt.Appendf(nil, format, args...)}
}

// ServeHTTP answers a request.
func (s *S3) ServeHTTP(w http.ResponseWriter, raw *http.Request) {
	r, fault := s.parse(raw), Healthy
	latency, decide := s.admit(r.Call)
	if decide != nil {
		fault = decide(r.Call)
	}
	r.body = make([]byte, max(0, raw.ContentLength))
	if fault == ResetRequest {
		r.body = r.body[:len(r.body)/2]
	}
	if _, err := io.ReadFull(raw.Body, r.body); err != nil || fault == ResetRequest {
		panic(http.ErrAbortHandler)
	}
	if strings.HasPrefix(raw.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") { // from Java's client
		var err error
		if r.body, err = io.ReadAll(httputil.NewChunkedReader(bytes.NewReader(r.body))); err != nil {
			panic(http.ErrAbortHandler)
		}
	}
	pause(raw.Context(), latency)

	answer := s.refusal(r)
	if fault == SlowDown {
		answer = failure(http.StatusServiceUnavailable, "SlowDown", "Too many requests.")
	}
	// S3 sends the status of a completion before it knows the outcome.
	statusSent := answer == nil && r.Operation == CompleteMultipartUpload
	if statusSent {
		s.keepAlive(raw.Context(), w)
	}
	if fault == InternalError {
		answer = failure(http.StatusInternalServerError, "InternalError", "Try again.")
	} else if answer == nil {
		answer = s.apply(r)
	}
	if !statusSent {
		maps.Copy(w.Header(), answer.header)
		w.Header().Set("Content-Length", strconv.Itoa(len(answer.body)))
		w.WriteHeader(answer.status)
	}
	if fault == ResetResponse {
		answer.body = answer.body[:len(answer.body)/2]
	}
	if r.Operation == GetObject && answer.status/100 == 2 {
		s.sent.Add(int64(len(answer.body)))
	}
	send(w, answer.body)
	if fault == ResetResponse {
		panic(http.ErrAbortHandler)
	}
}

func send(w http.ResponseWriter, b []byte) {
	if len(b) > 0 {
		_, _ = w.Write(b) // the client may have left
		w.(http.Flusher).Flush()
	}
}

// pause waits, and ends the request if its client leaves.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
		panic(http.ErrAbortHandler)
	}
}

func (s *S3) keepAlive(ctx context.Context, w http.ResponseWriter) {
	const blanks = 20
	send(w, []byte(xml.Header))
	for range blanks {
		pause(ctx, s.opt.Completion/blanks)
		send(w, []byte(" "))
	}
}

func (s *S3) parse(raw *http.Request) *request {
	r := &request{query: raw.URL.Query(), header: raw.Header, hostStyle: strings.HasPrefix(raw.Host, s.opt.Bucket+".")}
	r.bucket, r.Key = s.opt.Bucket, strings.TrimPrefix(raw.URL.Path, "/")
	if !r.hostStyle {
		r.bucket, r.Key, _ = strings.Cut(r.Key, "/")
	}
	var byMethod map[string]Operation
	switch {
	case r.query.Has("uploadId"):
		byMethod = map[string]Operation{"PUT": UploadPart, "POST": CompleteMultipartUpload, "DELETE": AbortMultipartUpload}
	case r.query.Has("uploads"):
		byMethod = map[string]Operation{"POST": CreateMultipartUpload, "GET": ListMultipartUploads}
	case r.query.Get("list-type") == "2":
		byMethod = map[string]Operation{"GET": ListObjectsV2}
	case r.Key != "" && len(r.query) == 0:
		byMethod = map[string]Operation{"PUT": PutObject, "GET": GetObject, "DELETE": DeleteObject}
	}
	r.Operation = byMethod[raw.Method]
	return r
}

func (s *S3) isDirectoryBucket() bool { return strings.HasSuffix(s.opt.Bucket, "--x-s3") }

const crcHeader = "X-Amz-Checksum-Crc32c"

// refusal returns the answer to a request that is wrong or not allowed, or nil.
func (s *S3) refusal(r *request) *response {
	prefix := r.query.Get("prefix")
	switch {
	case s.opt.HostStyleOnly && !r.hostStyle:
		return failure(http.StatusForbidden, "PathStyleDomainForbidden", "Put the bucket into the host name.")
	case !strings.Contains(r.header.Get("Authorization"), "Credential="+AccessKeyID+"/"):
		return failure(http.StatusForbidden, "InvalidAccessKeyId", "The access key is unknown.")
	case r.bucket != s.opt.Bucket:
		return failure(http.StatusNotFound, "NoSuchBucket", "The bucket does not exist.")
	case r.Operation == "":
		return failure(http.StatusNotImplemented, "NotImplemented", "The test's server does not know this call.")
	case s.isDirectoryBucket() && r.header.Get("Content-Md5") != "":
		return failure(http.StatusNotImplemented, "NotImplemented", "A directory bucket takes no Content-MD5.")
	case s.isDirectoryBucket() && prefix != "" && !strings.HasSuffix(prefix, "/"):
		return failure(http.StatusBadRequest, "NotSupported", "The prefix must end with a slash.")
	case (r.Operation == PutObject || r.Operation == UploadPart) && !s.opt.IgnoreChecksums && !r.hasRightChecksum():
		return failure(http.StatusBadRequest, "BadDigest", "The checksum is missing or wrong.")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.denial(r), s.unknownUpload(r))
}

// hasRightChecksum demands a checksum, as a bucket with Object Lock does.
func (r *request) hasRightChecksum() bool {
	if sent := r.header.Get(crcHeader); sent != "" {
		sum := crc32.Checksum(r.body, crc32.MakeTable(crc32.Castagnoli))
		return sent == base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
	}
	sum := md5.Sum(r.body)
	return r.header.Get("Content-Md5") == base64.StdEncoding.EncodeToString(sum[:])
}
