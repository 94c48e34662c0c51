package objstore

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/objstore/awsconf"
	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
	"github.com/highwater/highwater/internal/testkit/must"
)

func TestProfileIsRepairedWhileTheClientRuns(t *testing.T) {
	m := awstest.New(t)
	m.Set("PROFILE=b EC2_METADATA_DISABLED=true")
	profile := func(id, endpoint string) {
		m.Write(".aws/config", "[profile b]\nendpoint_url = "+endpoint+"\n"+awstest.Keys(id))
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWitness(t, nil, awsconf.NewChain("test", awsconf.DefaultSources...))
		w.expect(0, `names the profile "b"`)
		profile("a", "east")
		w.expect(time.Minute, "endpoint_url of the profile")
		profile("a", "http://east")
		w.expect(time.Minute, "a@east")
		profile("b", "http://east")
		w.expect(time.Minute, "b@east")
		profile("c", "http://west")
		w.expect(time.Minute, "has changed from http://east to http://west")
		profile("d", "http://east")
		w.expect(time.Minute, "d@east")

		newWitness(t, &url.URL{Scheme: "http", Host: "own"}, awsconf.NewChain("test", awsconf.Profile)).expect(0, "d@own")
	})
}

func TestAuthoritiesApplyToSTS(t *testing.T) {
	m, sts := awstest.New(t), httptest.NewTLSServer(http.HandlerFunc(awstest.Serve))
	defer sts.Close()
	m.Write("token", "token")
	m.Set("WEB_IDENTITY_TOKEN_FILE=$HOME/token ENDPOINT_URL_STS=" + sts.URL)
	endpoint, err := url.Parse(sts.URL)
	must.Succeed(t, err)
	retrieve := func(authorities ...*x509.Certificate) error {
		c := awsconf.NewChain("test", awsconf.WebIdentity)
		s, err := NewS3(S3Options{Bucket: "bucket", Region: "test", Endpoint: endpoint, PartSize: 5 << 20, Credentials: c, Authorities: authorities})
		must.Succeed(t, err)
		_, err = AccessOf(t.Context(), s)
		return err
	}
	must.Succeed(t, retrieve(sts.Certificate()))
	if err := retrieve(); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("without the authority: %v", err)
	}
}

func TestInstanceKeyOutlastsAnOutage(t *testing.T) {
	var down atomic.Bool
	m, service := awstest.New(t), httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		awstest.Serve(w, r)
	}))
	defer service.Close()
	m.Set("EC2_METADATA_SERVICE_ENDPOINT=" + service.URL)
	synctest.Test(t, func(t *testing.T) {
		w := newWitness(t, &url.URL{Scheme: "http", Host: "own"}, awsconf.NewChain("test", awsconf.DefaultSources...))
		defer w.Close()
		expect := func(after time.Duration, want string) {
			t.Helper()
			w.expect(after, want)
			<-time.After(time.Minute) // for the attempts of a renewal
		}
		expect(0, "instance@own")
		down.Store(true)
		expect(50*time.Minute, "instance@own")
		expect(15*time.Minute, "instance@own")
		expect(5*time.Hour, "instance@own")
		w.refusals = 1
		expect(0, "from the instance's role")
		expect(0, "from the instance's role")
		down.Store(false)
		expect(0, "instance@own")

		// The key and the outage both end while no request is sent.
		down.Store(true)
		expect(2*time.Hour, "instance@own")
		down.Store(false)
		w.refusals = 1
		expect(24*time.Hour, "instance@own")

		// Only the metadata service is excused.
		m.Write(".aws/config", "[default]\ncredential_source = Ec2InstanceMetadata")
		w = newWitness(t, &url.URL{Scheme: "http", Host: "own"}, awsconf.NewChain("test", awsconf.DefaultSources...))
		defer w.Close()
		expect(0, "instance@own")
		m.Write(".aws/config", "[default]\nrole_arn = r")
		expect(2*time.Hour, "no credentials to assume it with")
	})
}
