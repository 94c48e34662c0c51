package objstore

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/highwater/highwater/internal/testkit/must"
)

// No request leaves the process.
func TestRequestsKeepTheirHost(t *testing.T) {
	var pathStyle *bool
	f := func(bucket, region, endpoint, want string) {
		t.Helper()
		key := func() (AccessKey, error) { return AccessKey{"id", "secret", "token"}, nil }
		opt := S3Options{Bucket: bucket, Region: region, PartSize: 8, PathStyle: pathStyle, Credentials: Reloaded("a test", key, 0)}
		if endpoint != "" {
			opt.Endpoint, _ = url.Parse(endpoint)
		}
		s, err := NewS3(opt)
		must.Succeed(t, err)
		defer s.Close()
		s.SetHosts(nil)
		service, requests := "s3", 0
		if s.isDirectoryBucket() {
			service = "s3express"
		}
		server := roundTripper(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			signature := r.Header.Get("Authorization")
			if r.URL.Host != want || (r.Host != "" && r.Host != want) || !strings.Contains(signature, "/"+region+"/"+service+"/") {
				t.Errorf("%s in %s at %q: got %s with %s, want %s", bucket, region, endpoint, r.URL.Host, signature, want)
			}
			if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-AWS4") {
				t.Error("the body has signatures, which depend on the host")
			}
			isLogin := r.URL.Query().Has("session")
			sign, key := signer.SignV4, AccessKey{"id", "secret", "token"}
			if service == "s3express" {
				sign = signer.SignV4Express
			}
			if service == "s3express" && !isLogin {
				key = AccessKey{"session", "its secret", "its token"}
			}
			// The library signs with the present time, so only the same second can be compared.
			again := sign(*r.Clone(r.Context()), key.ID, key.Secret, key.Token, region)
			sameSecond := again.Header.Get("X-Amz-Date") == r.Header.Get("X-Amz-Date")
			if sameSecond && again.Header.Get("Authorization") != signature {
				t.Errorf("%s: the signature is for another request", want)
			}
			if token := r.Header.Get("X-Amz-Security-Token") + r.Header.Get("X-Amz-S3session-Token"); token != key.Token {
				t.Errorf("%s: got the token %q, want %q", want, token, key.Token)
			}
			if isLogin {
				io.WriteString(w, `<CreateSessionResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Credentials><AccessKeyId>session</AccessKeyId>`+
					"<SecretAccessKey>its secret</SecretAccessKey><SessionToken>its token</SessionToken>"+
					"<Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></CreateSessionResult>")
				return w.Result(), nil
			}
			requests++
			io.WriteString(w, "<ListBucketResult></ListBucketResult>")
			return w.Result(), nil
		})
		s.transport = &http.Transport{DialContext: s.transport.DialContext, TLSClientConfig: s.transport.TLSClientConfig}
		s.transport.RegisterProtocol("http", server)
		s.transport.RegisterProtocol("https", server)
		must.Succeed(t, s.setEndpoint(s.endpoint))
		must.Succeed(t, s.Put(t.Context(), "a", Bytes([]byte("x"))))
		must.Succeed(t, s.List(t.Context(), "", nil))
		if requests != 2 {
			t.Errorf("%s got %d requests", want, requests)
		}
	}
	f("bucket", "eu-west-1", "", "bucket.s3.eu-west-1.amazonaws.com")
	f("bucket", "sa-west-1", "", "bucket.s3.sa-west-1.amazonaws.com")
	f("a.bucket", "me-west-1", "", "s3.me-west-1.amazonaws.com")
	f("bucket", "cn-north-1", "", "bucket.s3.cn-north-1.amazonaws.com.cn")
	f("bucket", "us-gov-west-1", "", "bucket.s3.us-gov-west-1.amazonaws.com")
	f("a.bucket", "us-iso-east-1", "", "s3.us-iso-east-1.c2s.ic.gov")
	f("a.bucket", "eusc-de-east-1", "", "s3.eusc-de-east-1.amazonaws.eu")
	f("bucket", "eu-south-1", "https://s3.amazonaws.com", "bucket.s3.eu-south-1.amazonaws.com")
	f("bucket", "sa-west-1", "https://s3.sa-west-1.amazonaws.com:443", "bucket.s3.sa-west-1.amazonaws.com")
	f("bucket", "sa-west-1", "http://s3.dualstack.sa-west-1.amazonaws.com", "bucket.s3.dualstack.sa-west-1.amazonaws.com")
	f("bucket", "eu-west-1", "https://s3.eu-west-1.amazonaws.com:8443", "bucket.s3.eu-west-1.amazonaws.com:8443")
	f("bucket", "eu-west-1", "https://s3-accelerate.amazonaws.com", "bucket.s3-accelerate.amazonaws.com")
	f("bucket", "us-east-2", "https://s3-fips.us-east-2.amazonaws.com", "bucket.s3-fips.us-east-2.amazonaws.com")
	f("bucket--use1-az4--x-s3", "us-east-1", "https://s3express-use1-az4.us-east-1.amazonaws.com", "bucket--use1-az4--x-s3.s3express-use1-az4.us-east-1.amazonaws.com")
	const directory = "bucket--apse2-az1--x-s3"
	const zone = "s3express-apse2-az1.ap-southeast-2.amazonaws.com"
	f(directory, "ap-southeast-2", "", directory+"."+zone)
	for _, host := range []string{zone, "s3express-fips-apse2-az1.ap-southeast-2.amazonaws.com", "bucket.vpce-1a-b.s3.ap-southeast-2.vpce.amazonaws.com"} {
		pathStyle = new(false)
		f(directory, "ap-southeast-2", "https://"+host, directory+"."+host)
		pathStyle = new(true)
		f(directory, "ap-southeast-2", "https://"+host, host)
	}
}

func TestDirectoryBucketNeedsItsZone(t *testing.T) {
	for _, host := range []string{"s3express-control.us-east-1.amazonaws.com", "s3.us-east-1.amazonaws.com"} {
		_, err := NewS3(S3Options{Bucket: "bucket--use1-az4--x-s3", Region: "us-east-1", Endpoint: &url.URL{Scheme: "https", Host: host}})
		if err == nil || !strings.Contains(err.Error(), "https://s3express-use1-az4.us-east-1.amazonaws.com") {
			t.Errorf("%s: got %v", host, err)
		}
	}
}
