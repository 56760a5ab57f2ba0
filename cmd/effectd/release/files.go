package main

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"fmt"
	"os"
	"path"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// uid is the ID of the non-root user that owns the ledger's files in the container image.
const uid = 65532

// dataDir is the ledger's data directory in the image.
const dataDir = "/var/lib/effectd"

// markDir is the directory of the outside mark in the image.
const markDir = "/var/lib/effectd-marks"

// buildLayerArchive returns the image's contents as a tar archive: the binary and the files that it
// needs.
func (p releaseBinary) buildLayerArchive() ([]byte, error) {
	binary, err := os.ReadFile(p.binary)
	if err != nil {
		return nil, err
	}
	license, err := os.ReadFile(p.license)
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	made := map[string]bool{".": true}
	add := func(h tar.Header, content []byte) {
		h.Name = strings.TrimPrefix(h.Name, "/")
		for _, dir := range parentDirs(h.Name) {
			if !made[dir] && err == nil {
				made[dir] = true
				err = w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755, ModTime: p.created})
			}
		}
		if err == nil {
			h.ModTime, h.Size = p.created, int64(len(content))
			err = w.WriteHeader(&h)
		}
		if err == nil {
			_, err = w.Write(content)
		}
	}
	add(tar.Header{Name: "/tmp/", Typeflag: tar.TypeDir, Mode: 0o1777}, nil)
	add(tar.Header{Name: dataDir + "/", Typeflag: tar.TypeDir, Mode: 0o700, Uid: uid, Gid: uid}, nil)
	add(tar.Header{Name: markDir + "/", Typeflag: tar.TypeDir, Mode: 0o700, Uid: uid, Gid: uid}, nil)
	add(tar.Header{Name: "/etc/passwd", Mode: 0o644}, fmt.Appendf(nil, "root:x:0:0::/:/\neffectd:x:%d:%[1]d::%s:/\n", uid, dataDir))
	add(tar.Header{Name: "/etc/group", Mode: 0o644}, fmt.Appendf(nil, "root:x:0:\neffectd:x:%d:\n", uid))
	add(tar.Header{Name: "/etc/ssl/certs/ca-certificates.crt", Mode: 0o644}, rootCertificates())
	add(tar.Header{Name: "/usr/share/doc/effectd/copyright", Mode: 0o644}, license)
	add(tar.Header{Name: "/usr/bin/effectd", Mode: 0o755}, binary)
	if err == nil {
		err = w.Close()
	}
	return archive.Bytes(), err
}

// parentDirs returns the ancestor directories of a file, outermost first.
func parentDirs(name string) (dirs []string) {
	for dir := path.Dir(path.Clean(name)); dir != "."; dir = path.Dir(dir) {
		dirs = append([]string{dir}, dirs...)
	}
	return dirs
}

// rootCertificates returns the root certificates that Mozilla trusts without constraints, as PEM.
func rootCertificates() []byte {
	var all bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			// writing to a buffer cannot fail
			_ = pem.Encode(&all, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})
		}
	}
	return all.Bytes()
}
