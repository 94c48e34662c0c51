package objstore

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
)

// abortTimeout is short, because a node that stops waits for it.
const abortTimeout = 2 * time.Second

// nextPart returns the next part of an object. Only the last one is shorter than PartSize.
type nextPart func() (*io.SectionReader, error)

// Put implements Bucket.
func (s *S3) Put(ctx context.Context, key string, content io.Reader) error {
	if whole, ok := content.(*io.SectionReader); ok {
		var position int64
		return s.put(ctx, key, func() (*io.SectionReader, error) {
			part := io.NewSectionReader(whole, position, min(s.opt.PartSize, whole.Size()-position))
			position += part.Size()
			return part, nil
		})
	}
	select {
	case s.buffers <- struct{}{}:
		defer func() { <-s.buffers }()
	case <-ctx.Done():
		return ctx.Err()
	}
	buffer := make([]byte, s.opt.PartSize)
	return s.put(ctx, key, func() (*io.SectionReader, error) {
		// io.ReadFull can't tell the end from a source that fails with io.ErrUnexpectedEOF.
		for size := 0; size < len(buffer); {
			n, err := content.Read(buffer[size:])
			if size += n; err == io.EOF {
				return Bytes(buffer[:size]), nil
			} else if err != nil {
				return nil, err
			}
		}
		return Bytes(buffer), nil
	})
}

func (s *S3) put(ctx context.Context, key string, next nextPart) error {
	first, err := next()
	if err != nil {
		return err
	}
	// The signature covers the MD5 checksum, so a second hash of the content would add little.
	opt := minio.PutObjectOptions{StorageClass: s.opt.StorageClass, DisableContentSha256: true}
	if first.Size() < s.opt.PartSize {
		return s.send(ctx, first, func(ctx context.Context, body io.Reader, sum string) error {
			_, err := s.client.PutObject(ctx, s.opt.Bucket, key, body, first.Size(), sum, "", opt)
			return err
		})
	}
	var id string
	if err := s.call(ctx, func(ctx context.Context, _ func()) (err error) {
		id, err = s.client.NewMultipartUpload(ctx, s.opt.Bucket, key, opt)
		return err
	}); err != nil {
		return err
	}
	if err = s.putParts(ctx, key, id, first, next); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = s.client.AbortMultipartUpload(ctx, s.opt.Bucket, key, id) // Delete tries again
	}
	return err
}

func (s *S3) putParts(ctx context.Context, key, id string, part *io.SectionReader, next nextPart) error {
	var done []minio.CompletePart
	for number := 1; part.Size() > 0; number++ {
		err := s.send(ctx, part, func(ctx context.Context, body io.Reader, sum string) error {
			p, err := s.client.PutObjectPart(ctx, s.opt.Bucket, key, id, number, body, part.Size(), minio.PutObjectPartOptions{Md5Base64: sum, DisableContentSha256: true})
			if err == nil {
				done = append(done, minio.CompletePart{PartNumber: number, ETag: p.ETag})
			}
			return err
		})
		if err == nil {
			part, err = next()
		}
		if err != nil {
			return err
		}
	}
	return s.call(ctx, func(ctx context.Context, _ func()) error {
		_, err := s.client.CompleteMultipartUpload(ctx, s.opt.Bucket, key, id, done, minio.PutObjectOptions{})
		return err
	})
}

// send runs a request with a part as its body, and with the part's checksum.
func (s *S3) send(ctx context.Context, part *io.SectionReader, r func(ctx context.Context, body io.Reader, sum string) error) error {
	hash := md5.New()
	if _, err := io.Copy(hash, part); err != nil {
		return err
	}
	sum := base64.StdEncoding.EncodeToString(hash.Sum(nil))
	return s.call(ctx, func(ctx context.Context, alive func()) error {
		return r(ctx, watched{io.NewSectionReader(part, 0, part.Size()), alive}, sum)
	})
}

// abortAll aborts the uploads that a crash or an outage has left. It ignores errors: a policy that
// was written for Kafka need not allow listing them, and that must not block deletions.
func (s *S3) abortAll(ctx context.Context, key string) {
	_ = s.call(ctx, func(ctx context.Context, _ func()) error {
		list, err := s.client.ListMultipartUploads(ctx, s.opt.Bucket, key, "", "", "", 100)
		for _, u := range list.Uploads {
			if err == nil && u.Key == key {
				err = s.client.AbortMultipartUpload(ctx, s.opt.Bucket, key, u.UploadID)
			}
		}
		return err
	})
}
