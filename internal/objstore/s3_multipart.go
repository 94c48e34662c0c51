package objstore

import (
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// multipart is an upload that has begun.
type multipart struct {
	key, id string
	mark    string // a random text that the object will have in markHeader
}

const (
	markHeader = "X-Amz-Meta-Highwater-Upload"
	// abortTimeout is short, because a node that stops waits for it.
	abortTimeout = 2 * time.Second
	// warningInterval keeps a missing permission from causing a warning for each deletion.
	warningInterval = 24 * time.Hour
)

func (s *S3) putMultipart(ctx context.Context, key string, first *io.SectionReader, next nextPart) error {
	upload, err := s.begin(ctx, key)
	if err != nil {
		return err
	}
	if err = s.finish(ctx, upload, first, next); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = s.abort(ctx, key, upload.id) // Delete tries again, and warns
	}
	return err
}

func (s *S3) begin(ctx context.Context, key string) (multipart, error) {
	upload := multipart{key: key, mark: rand.Text()}
	opt := minio.PutObjectOptions{StorageClass: s.opt.StorageClass, UserMetadata: map[string]string{markHeader: upload.mark}}
	if s.isDirectoryBucket() {
		opt.UserMetadata["X-Amz-Checksum-Algorithm"] = "CRC32C"
	}
	err := s.call(ctx, putObject, func(ctx context.Context, client *minio.Core) (err error) {
		upload.id, err = client.NewMultipartUpload(ctx, s.opt.Bucket, key, opt)
		return err
	})
	return upload, err
}

// finish sends all parts, and completes the upload.
func (s *S3) finish(ctx context.Context, upload multipart, part *io.SectionReader, next nextPart) error {
	var parts []minio.CompletePart
	for part.Size() > 0 {
		done, err := s.putPart(ctx, upload, len(parts)+1, part)
		if err != nil {
			return err
		}
		parts = append(parts, done)
		if part, err = next(); err != nil {
			return err
		}
	}
	err := s.call(ctx, completeUpload, func(ctx context.Context, client *minio.Core) error {
		_, err := client.CompleteMultipartUpload(ctx, s.opt.Bucket, upload.key, upload.id, parts, minio.PutObjectOptions{})
		return err
	})
	if answer(err).Code == minio.NoSuchUpload && s.hasCompleted(ctx, upload) {
		return nil // an earlier attempt has succeeded, but its answer was lost
	}
	return err
}

func (s *S3) putPart(ctx context.Context, upload multipart, number int, part *io.SectionReader) (minio.CompletePart, error) {
	sum, err := checksumOf(part, s.isDirectoryBucket())
	if err != nil {
		return minio.CompletePart{}, err
	}
	opt := minio.PutObjectPartOptions{Md5Base64: sum.md5, DisableContentSha256: true}
	if sum.crc != "" {
		opt.CustomHeader = http.Header{crcHeader: {sum.crc}}
	}
	var stored minio.ObjectPart
	err = s.call(ctx, putObject, func(ctx context.Context, client *minio.Core) (err error) {
		stored, err = client.PutObjectPart(ctx, s.opt.Bucket, upload.key, upload.id, number, fromStart(part), part.Size(), opt)
		return err
	})
	return minio.CompletePart{PartNumber: number, ETag: stored.ETag, ChecksumCRC32C: sum.crc}, err
}

// hasCompleted reports whether the object is known to come from this upload.
func (s *S3) hasCompleted(ctx context.Context, upload multipart) bool {
	header, err := s.readRange(ctx, upload.key, 0, make([]byte, 1))
	return err == nil && header.Get(markHeader) == upload.mark
}

func (s *S3) abort(ctx context.Context, key, id string) error {
	return s.call(ctx, abortUpload, func(ctx context.Context, client *minio.Core) error {
		err := client.AbortMultipartUpload(ctx, s.opt.Bucket, key, id)
		if answer(err).Code == minio.NoSuchUpload {
			return nil
		}
		return err
	})
}

// unfinished returns the ids of a key's uploads.
func (s *S3) unfinished(ctx context.Context, key string) (ids []string, _ error) {
	const pageSize = 1000 // S3's maximum
	var page minio.ListMultipartUploadsResult
	for {
		afterKey, afterID := page.NextKeyMarker, page.NextUploadIDMarker
		if err := s.call(ctx, listUploads, func(ctx context.Context, client *minio.Core) (err error) {
			page, err = client.ListMultipartUploads(ctx, s.opt.Bucket, s.listable(key), afterKey, afterID, "", pageSize)
			return err
		}); err != nil {
			return nil, err
		}
		for _, u := range page.Uploads {
			if u.Key == key {
				ids = append(ids, u.UploadID)
			}
		}
		if !page.IsTruncated {
			return ids, nil
		}
		if page.NextKeyMarker == afterKey && page.NextUploadIDMarker == afterID {
			return nil, errEndlessListing
		}
	}
}

// abortAll aborts the uploads that a crash or an outage has left.
func (s *S3) abortAll(ctx context.Context, key string) error {
	ids, err := s.unfinished(ctx, key)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := s.abort(ctx, key, id); err != nil {
			return err
		}
	}
	return nil
}

// OnPartsLeft sets the function that learns why Delete could not abort unfinished uploads, and
// which permission is missing, if any. It is called at most once a day. Set it before other calls.
func (s *S3) OnPartsLeft(warn func(permission string, err error)) { s.partsLeft = warn }

func (s *S3) reportPartsLeft(err error) {
	last := s.partsReported.Load()
	due := last == nil || time.Since(*last) >= warningInterval
	if s.partsLeft == nil || !due || !s.partsReported.CompareAndSwap(last, new(time.Now())) {
		return
	}
	s.partsLeft(missingPermission(err), err)
}
