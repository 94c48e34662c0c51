package objstore

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

// deniedError means that the server has refused a request for lack of a permission.
type deniedError struct {
	error
	permission string
}

func (e *deniedError) Unwrap() error { return e.error }

// missingPermission returns "" if err has another cause.
func missingPermission(err error) string {
	if denied, ok := errors.AsType[*deniedError](err); ok {
		return denied.permission
	}
	return ""
}

var (
	errEndlessListing = errors.New("the server repeats a page of its listing")
	errShort          = fmt.Errorf("the object ends before the requested range does: %w", io.ErrUnexpectedEOF)
	errRangeIgnored   = errors.New("the server ignored the requested range")
)

// answer returns the server's error in err. Without one, all its fields are zero.
func answer(err error) minio.ErrorResponse {
	e, _ := errors.AsType[minio.ErrorResponse](err)
	return e
}

// isNoSuchKey is false for a code that the library has made up, as for a proxy's page.
func isNoSuchKey(err error) bool {
	e := answer(err)
	return e.Code == minio.NoSuchKey && e.XMLName.Local != ""
}

func isThrottled(err error) bool {
	e := answer(err)
	return e.StatusCode == http.StatusTooManyRequests || strings.HasPrefix(e.Code, "SlowDown") ||
		e.StatusCode == http.StatusServiceUnavailable || strings.Contains(e.Code, "Throttl")
}

// refusesKey reports whether the server says that a temporary key has ended.
func refusesKey(err error) bool {
	return slices.Contains([]string{"ExpiredToken", "InvalidToken", "TokenRefreshRequired", "InvalidAccessKeyId"}, answer(err).Code)
}

// passingCodes have a status of 4xx, but the same request may succeed later.
var passingCodes = []string{"RequestTimeout", "IncompleteBody", "BadDigest", "OperationAborted"}

// isFinal reports whether a repetition of the request would fail in the same way.
func isFinal(err error) bool {
	e := answer(err)
	switch {
	case errors.Is(err, errShort), errors.Is(err, errRangeIgnored), errors.Is(err, errTooLarge):
		return true
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return true
	case isThrottled(err), e.StatusCode == http.StatusRequestTimeout, slices.Contains(passingCodes, e.Code):
		return false
	}
	return e.StatusCode/100 == 3 || e.StatusCode/100 == 4 || e.StatusCode == http.StatusNotImplemented
}

var kmsPermission = regexp.MustCompile(`\bkms:[A-Z]\w+`)

// explain turns an error of the library into one for the caller and the operator.
func (s *S3) explain(op operation, err error) error {
	e := answer(err)
	switch {
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return fmt.Errorf("%w; name a PEM file with the server's authority in SSL_CERT_FILE, or a trust store in -Djavax.net.ssl.trustStore in KAFKA_OPTS", err)
	case err == io.ErrUnexpectedEOF, err == io.EOF: // this must not look like a short object
		return errors.New("the server's answer broke off")
	case e.StatusCode == 0:
		return err
	case e.XMLName.Local == "":
		return markIfFinal(err, fmt.Errorf("the server answered HTTP %d without an S3 error", e.StatusCode))
	case isNoSuchKey(err):
		return ErrMissing
	case e.Code == "InvalidRange":
		return errShort
	}
	err = markIfFinal(err, fmt.Errorf("%s (HTTP %d): %w", e.Code, e.StatusCode, err))
	if e.Code == "InvalidObjectState" {
		return fmt.Errorf("%w: %w", ErrArchived, err)
	}
	if e.Code != minio.AccessDenied {
		return err
	}
	if s.isDirectoryBucket() {
		op.permission = "s3express:CreateSession" // it stands for all others
	}
	return &deniedError{err, cmp.Or(kmsPermission.FindString(e.Message), op.permission)}
}

// markIfFinal makes a refusal of an explained error, if its cause is final.
func markIfFinal(cause, explained error) error {
	if isFinal(cause) {
		return refusal{explained}
	}
	return explained
}
