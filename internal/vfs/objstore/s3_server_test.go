package objstore_test

import (
	"testing"

	"github.com/highwater/highwater/internal/vfs/objstore"
	"github.com/highwater/highwater/internal/vfs/objstore/objstoretest"
)

func TestS3WithPrivateAuthority(t *testing.T) {
	server := objstoretest.StartS3(objstoretest.S3Options{PrivateAuthority: true, Versioned: true, MinPartSize: 8})
	defer server.Close()
	client, err := objstore.NewS3(server.ClientOptions())
	objstore.Must(t, err)
	objstore.CheckContract(t, client)
}
