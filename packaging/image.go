package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// image is a variant of the container image.
type image struct {
	name     string // of the repository
	suffix   string // of the file's name
	settings settings
	files    func(*build) ([]file, error) // of its only layer
}

// settings is the part of an image's configuration that says how to run it.
type settings struct {
	User         string
	Cmd          []string
	Env          []string
	ExposedPorts map[string]struct{}
	Volumes      map[string]struct{}
	Labels       map[string]string
}

// descriptor refers to a blob of the image.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    map[string]string `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

// layout is an image in OCI's image layout: a directory of blobs, each named by its hash.
type layout struct{ files []file }

const ociType = "application/vnd.oci.image."

func (l *layout) add(mediaType string, body []byte) descriptor {
	sum := fmt.Sprintf("%x", sha256.Sum256(body))
	l.files = append(l.files, file{name: "blobs/sha256/" + sum, mode: 0o644, body: body})
	return descriptor{MediaType: ociType + mediaType, Digest: "sha256:" + sum, Size: len(body)}
}

func (l *layout) addJSON(mediaType string, v any) (descriptor, error) {
	b, err := json.Marshal(v)
	return l.add(mediaType, b), err
}

// write writes a tar in OCI's layout with one image for all platforms. It also contains a
// manifest.json for versions of `docker load` that don't support that layout, which name the images
// by platform.
func (im image) write(dir, _ string, builds []*build) ([]string, error) {
	var l layout
	var manifests []descriptor
	var docker []map[string]any
	version, when := "", time.Time{}
	for _, b := range builds {
		config, layer, err := l.addPlatform(im, b)
		if err != nil {
			return nil, err
		}
		m, err := l.addJSON("manifest.v1+json", map[string]any{
			"schemaVersion": 2, "mediaType": ociType + "manifest.v1+json", "config": config, "layers": []descriptor{layer}})
		if err != nil {
			return nil, err
		}
		m.Platform = map[string]string{"os": b.os, "architecture": b.arch}
		manifests = append(manifests, m)
		path := func(d descriptor) string { return strings.Replace(d.Digest, "sha256:", "blobs/sha256/", 1) }
		docker = append(docker, map[string]any{"Config": path(config), "Layers": []string{path(layer)}, "RepoTags": []string{im.name + ":latest-" + b.arch}})
		version, when = b.version, b.when
	}
	all, err := l.addJSON("index.v1+json", map[string]any{"schemaVersion": 2, "mediaType": ociType + "index.v1+json", "manifests": manifests})
	if err != nil {
		return nil, err
	}
	all.Annotations = map[string]string{"org.opencontainers.image.ref.name": "latest", "io.containerd.image.name": "docker.io/library/" + im.name + ":latest"}
	for _, f := range []struct {
		name    string
		content any
	}{
		{"oci-layout", map[string]string{"imageLayoutVersion": "1.0.0"}},
		{"index.json", map[string]any{"schemaVersion": 2, "mediaType": ociType + "index.v1+json", "manifests": []descriptor{all}}},
		{"manifest.json", docker},
	} {
		b, err := json.Marshal(f.content)
		if err != nil {
			return nil, err
		}
		l.files = append(l.files, file{name: f.name, mode: 0o644, body: b})
	}
	var out bytes.Buffer
	if err := writeTar(&out, l.files, when); err != nil {
		return nil, err
	}
	name := filepath.Join(dir, "highwater-"+version+im.suffix)
	return []string{name}, os.WriteFile(name, out.Bytes(), 0o644)
}

// addPlatform adds the layer and the configuration of the image for one platform.
func (l *layout) addPlatform(im image, b *build) (config, packed descriptor, err error) {
	files, err := im.files(b)
	if err != nil {
		return config, packed, err
	}
	var plain, small bytes.Buffer
	if err := writeTar(&plain, files, b.when); err != nil {
		return config, packed, err
	}
	z := gzip.NewWriter(&small)
	if _, err := z.Write(plain.Bytes()); err != nil {
		return config, packed, err
	}
	if err := z.Close(); err != nil {
		return config, packed, err
	}
	packed = l.add("layer.v1.tar+gzip", small.Bytes())
	run := im.settings
	run.Labels = maps.Clone(run.Labels)
	run.Labels["org.opencontainers.image.version"] = b.version
	config, err = l.addJSON("config.v1+json", map[string]any{
		"created": b.when.UTC().Format(time.RFC3339), "os": b.os, "architecture": b.arch, "config": run,
		"rootfs":  map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(plain.Bytes()))}},
		"history": []any{map[string]any{"created": b.when.UTC().Format(time.RFC3339), "created_by": "packaging image"}},
	})
	return config, packed, err
}

// writeLayer writes only the files of the image for one platform, as layer.tar.
func (im image) writeLayer(dir, _ string, builds []*build) ([]string, error) {
	if len(builds) != 1 {
		return nil, fmt.Errorf("a layer is for one platform, not for %d: select it with -platforms", len(builds))
	}
	files, err := im.files(builds[0])
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if err := writeTar(&out, files, builds[0].when); err != nil {
		return nil, err
	}
	name := filepath.Join(dir, "layer.tar")
	return []string{name}, os.WriteFile(name, out.Bytes(), 0o644)
}
