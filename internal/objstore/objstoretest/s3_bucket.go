package objstoretest

import (
	"bytes"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// object is never changed, so a response can send its content without the lock.
type object struct {
	content  []byte
	modified time.Time
	metadata http.Header
}

type upload struct {
	key      string
	metadata http.Header
	withCRC  bool // each part must have a CRC32C
	parts    map[partName][]byte
}

// partName is how a completion names a part.
type partName struct {
	PartNumber     int
	ETag           string
	ChecksumCRC32C string
}

// apply carries a request out. The other methods in this file run under its lock.
func (s *S3) apply(r *request) *response {
	s.mu.Lock()
	defer s.mu.Unlock()
	if answer := s.unknownUpload(r); answer != nil {
		return answer
	}
	uploadID := r.query.Get("uploadId")
	switch r.Operation {
	case PutObject:
		answer := s.put(r.Key, r.body, r.metadata())
		answer.header[crcHeader] = r.header[crcHeader]
		return answer
	case GetObject:
		return s.get(r)
	case DeleteObject:
		s.remove(r.Key)
	case ListObjectsV2:
		return s.listObjects(r)
	case CreateMultipartUpload:
		id := s.newID()
		s.uploads[id] = &upload{r.Key, r.metadata(), r.header.Get("X-Amz-Checksum-Algorithm") == "CRC32C", map[partName][]byte{}}
		return success("<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case UploadPart:
		return s.putPart(r, s.uploads[uploadID])
	case CompleteMultipartUpload:
		return s.complete(r, uploadID)
	case AbortMultipartUpload:
		delete(s.uploads, uploadID)
	case ListMultipartUploads:
		return s.listUploads(r)
	}
	return &response{status: http.StatusNoContent}
}

func (s *S3) newID() string {
	s.lastID++
	return fmt.Sprintf("%08d", s.lastID)
}

func (s *S3) unknownUpload(r *request) *response {
	if u := s.uploads[r.query.Get("uploadId")]; r.query.Has("uploadId") && (u == nil || u.key != r.Key) {
		return failure(http.StatusNotFound, "NoSuchUpload", "The upload was completed or aborted, or never began.")
	}
	return nil
}

func (r *request) metadata() http.Header {
	h := r.header.Clone()
	maps.DeleteFunc(h, func(name string, _ []string) bool { return !strings.HasPrefix(name, "X-Amz-Meta-") })
	return h
}

func (s *S3) put(key string, content []byte, metadata http.Header) *response {
	s.remove(key)
	s.objects[key] = object{content, time.Now().UTC(), metadata}
	answer := success("")
	if s.opt.Versioned {
		answer.header.Set("X-Amz-Version-Id", s.newID())
	}
	if rule := s.opt.ExpiryRule; rule != "" {
		date := time.Now().UTC().AddDate(0, 0, 30).Format(http.TimeFormat)
		answer.header.Set("X-Amz-Expiration", fmt.Sprintf("expiry-date=%q, rule-id=%q", date, rule))
	}
	return answer
}

func (s *S3) remove(key string) {
	if _, exists := s.objects[key]; exists && s.opt.Versioned {
		s.oldVersions++
	}
	delete(s.objects, key)
}

func (s *S3) get(r *request) *response {
	o, exists := s.objects[r.Key]
	if !exists {
		return failure(http.StatusNotFound, "NoSuchKey", "The key does not exist.")
	}
	header := http.Header{"Last-Modified": {o.modified.Format(http.TimeFormat)}}
	maps.Copy(header, o.metadata)
	size := len(o.content)
	first, last := 0, size-1
	if n, _ := fmt.Sscanf(r.header.Get("Range"), "bytes=%d-%d", &first, &last); n == 0 {
		return &response{http.StatusOK, header, o.content}
	}
	last = min(last, size-1)
	if first < 0 || first > last {
		return failure(http.StatusRequestedRangeNotSatisfiable, "InvalidRange", "The range is outside of the object.")
	}
	header.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, size))
	return &response{http.StatusPartialContent, header, o.content[first : last+1]}
}

func (s *S3) putPart(r *request, u *upload) *response {
	number, _ := strconv.Atoi(r.query.Get("partNumber"))
	name := partName{number, s.newID(), r.header.Get(crcHeader)}
	if number < 1 || number > 10_000 || u.withCRC != (name.ChecksumCRC32C != "") {
		return failure(http.StatusBadRequest, "InvalidRequest", "The part's number or its kind of checksum is wrong.")
	}
	maps.DeleteFunc(u.parts, func(old partName, _ []byte) bool { return old.PartNumber == number })
	u.parts[name] = r.body
	answer := success("")
	answer.header.Set("Etag", strconv.Quote(name.ETag))
	return answer
}

func (s *S3) complete(r *request, id string) *response {
	var list struct{ Part []partName }
	if xml.Unmarshal(r.body, &list) != nil || len(list.Part) == 0 {
		return failure(http.StatusBadRequest, "MalformedXML", "The request names no parts.")
	}
	var parts [][]byte
	for i, name := range list.Part {
		name.ETag = strings.Trim(name.ETag, `"`)
		part, exists := s.uploads[id].parts[name]
		if !exists {
			return failure(http.StatusBadRequest, "InvalidPart", "A part is unknown.")
		}
		if i < len(list.Part)-1 && len(part) < s.opt.MinPartSize {
			return failure(http.StatusBadRequest, "EntityTooSmall", "A part is too small.")
		}
		parts = append(parts, part)
	}
	s.put(r.Key, bytes.Join(parts, nil), s.uploads[id].metadata)
	delete(s.uploads, id)
	return success("<CompleteMultipartUploadResult><Bucket>%s</Bucket></CompleteMultipartUploadResult>", s.opt.Bucket)
}

// page returns the next names of a listing, and whether more will follow.
func (s *S3) page(names []string, prefix, after string) (page []string, truncated bool) {
	order := strings.Compare
	if s.isDirectoryBucket() {
		order = func(a, b string) int { return strings.Compare(b, a) }
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, prefix) || (after != "" && order(name, after) <= 0)
	})
	slices.SortFunc(names, order)
	return names[:min(len(names), s.opt.PageSize)], len(names) > s.opt.PageSize
}

// encode returns a key as a listing has it.
func (r *request) encode(key string) string {
	if r.query.Get("encoding-type") == "url" {
		return url.QueryEscape(key)
	}
	return html.EscapeString(key)
}

func (r *request) listing(element string, truncated bool, entries []byte) *response {
	return success("<%s><EncodingType>%s</EncodingType><IsTruncated>%t</IsTruncated>%s</%[1]s>", element, r.query.Get("encoding-type"), truncated, entries)
}

func (s *S3) listObjects(r *request) *response {
	after, err := hex.DecodeString(r.query.Get("continuation-token"))
	if err != nil {
		return failure(http.StatusBadRequest, "InvalidArgument", "The token is wrong.")
	}
	keys, truncated := s.page(slices.Collect(maps.Keys(s.objects)), r.query.Get("prefix"), string(after))
	var entries []byte
	for _, key := range keys {
		o := s.objects[key]
		entries = fmt.Appendf(entries, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>",
			r.encode(key), len(o.content), o.modified.Format(time.RFC3339))
	}
	if truncated {
		entries = fmt.Appendf(entries, "<NextContinuationToken>%x</NextContinuationToken>", keys[len(keys)-1])
	}
	return r.listing("ListBucketResult", truncated, entries)
}

func (s *S3) listUploads(r *request) *response {
	const separator = "\x00" // between a key and an id; it sorts first
	var names []string
	for id, u := range s.uploads {
		names = append(names, u.key+separator+id)
	}
	after := r.query.Get("key-marker")
	if after != "" {
		after += separator + r.query.Get("upload-id-marker")
	}
	names, truncated := s.page(names, r.query.Get("prefix"), after)
	var entries []byte
	for i, name := range names {
		key, id, _ := strings.Cut(name, separator)
		entries = fmt.Appendf(entries, "<Upload><Key>%s</Key><UploadId>%s</UploadId></Upload>", r.encode(key), id)
		if truncated && i == len(names)-1 {
			entries = fmt.Appendf(entries, "<NextKeyMarker>%s</NextKeyMarker><NextUploadIdMarker>%s</NextUploadIdMarker>", r.encode(key), id)
		}
	}
	return r.listing("ListMultipartUploadsResult", truncated, entries)
}
