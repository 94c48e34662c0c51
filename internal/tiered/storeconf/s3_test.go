package storeconf

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
)

func TestJavaTrustStore(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	file := t.TempDir() + "/trust.pem"
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, wantRefused := range map[string]bool{file: false, file + "-missing": true} {
		t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore="+path)
		store, err := open(t, "", inS3+login+"*storage.s3.endpoint.url="+server.URL)
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Probe(t.Context()).Failures[0].Err; errors.As(err, new(*tls.CertificateVerificationError)) != wantRefused {
			t.Errorf("%s: %v", path, err)
		}
		store.Close()
	}
}

func TestProviderClassChoosesItsSource(t *testing.T) {
	awstest.New(t).Set("ACCESS_KEY_ID=variable SECRET_ACCESS_KEY=s -Daws.accessKeyId=option -Daws.secretAccessKey=s")
	for class, want := range map[string]string{"Default": "option", "SystemProperty": "option", "EnvironmentVariable": "variable", "InstanceProfile": "instance"} {
		k := &keys{values: map[string]string{"storage.aws.credentials.provider.class": providerPackage + class + "CredentialsProvider"}}
		if key, err := k.credentials("test").Load(t.Context(), nil); err != nil || key.ID != want {
			t.Errorf("%s: got %q, %v", class, key.ID, err)
		}
	}
}
