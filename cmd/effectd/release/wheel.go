package main

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// wheelMachines maps a GOARCH value to its name in a wheel's platform tag.
var wheelMachines = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}

// A wheelFile is a member of a wheel's archive.
type wheelFile struct {
	name    string
	content []byte
	mode    fs.FileMode
}

// writeWheel writes a wheel with the binary and the Python client in `project` to the directory `out`.
// It needs no Python, so the release depends only on the commit and on the version of Go.
func (p releaseBinary) writeWheel(project, out string) error {
	machine, ok := wheelMachines[p.arch]
	if !ok {
		fmt.Fprintf(os.Stderr, "skipping the wheel, which has no platform tag for %s\n", p.arch)
		return nil
	}
	// The binary is static, so it runs with any C library.
	platforms := []string{"manylinux2014_" + machine, "manylinux_2_17_" + machine, "musllinux_1_1_" + machine}
	description := []byte("Wheel-Version: 1.0\nGenerator: effectd\nRoot-Is-Purelib: false\n")
	for _, platform := range platforms {
		description = fmt.Appendf(description, "Tag: py3-none-%s\n", platform)
	}
	files, err := readPythonSources(os.DirFS(filepath.Join(project, "src")))
	if err != nil {
		return err
	}
	binary, err := os.ReadFile(p.binary)
	if err != nil {
		return err
	}
	name := "effectd-" + p.version
	info := name + ".dist-info/"
	metadata, err := readPythonMetadata(project, p.version, info)
	if err != nil {
		return err
	}
	// Installers put the scripts beside the interpreter, so the command starts without Python.
	files = append(files, wheelFile{name + ".data/scripts/effectd", binary, 0o755}, wheelFile{info + "WHEEL", description, 0o644})
	files = append(files, metadata...)
	archive, err := p.zipFiles(append(files, buildRecord(info+"RECORD", files)))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, name+"-py3-none-"+strings.Join(platforms, ".")+".whl"), archive, 0o644)
}

func readPythonSources(source fs.FS) ([]wheelFile, error) {
	var files []wheelFile
	err := fs.WalkDir(source, "effectd", func(name string, _ fs.DirEntry, err error) error {
		isSource := path.Ext(name) == ".py" || path.Base(name) == "py.typed"
		if err != nil || !isSource {
			return err
		}
		content, err := fs.ReadFile(source, name)
		files = append(files, wheelFile{name, content, 0o644})
		return err
	})
	return files, err
}

// buildRecord returns the list of a wheel's files and their digests.
func buildRecord(name string, files []wheelFile) wheelFile {
	var list []byte
	for _, f := range files {
		digest := sha256.Sum256(f.content)
		list = fmt.Appendf(list, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(digest[:]), len(f.content))
	}
	return wheelFile{name, fmt.Appendf(list, "%s,,\n", name), 0o644}
}

func (p releaseBinary) zipFiles(files []wheelFile) ([]byte, error) {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	for _, f := range files {
		header := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: p.created}
		header.SetMode(f.mode)
		member, err := w.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := member.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}
