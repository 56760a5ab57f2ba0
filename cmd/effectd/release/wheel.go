package main

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"debug/macho"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// wheelPlatforms returns the wheel's platform tags, or none for an unsupported platform. The binary for
// Linux is static, so it runs with any C library.
func (p releaseBinary) wheelPlatforms() ([]string, error) {
	switch p.os + "/" + p.arch {
	case "linux/amd64":
		return []string{"manylinux2014_x86_64", "manylinux_2_17_x86_64", "musllinux_1_1_x86_64"}, nil
	case "linux/arm64":
		return []string{"manylinux2014_aarch64", "manylinux_2_17_aarch64", "musllinux_1_1_aarch64"}, nil
	case "darwin/amd64":
		return p.macPlatforms("x86_64")
	case "darwin/arm64":
		return p.macPlatforms("arm64")
	}
	return nil, nil
}

// loadBuildVersion is Mach-O's LC_BUILD_VERSION, whose fourth word is the oldest supported macOS.
const loadBuildVersion = 0x32

// macPlatforms reads the oldest supported macOS from the binary, because it depends on the version of Go.
func (p releaseBinary) macPlatforms(processor string) ([]string, error) {
	program, err := macho.Open(p.binary)
	if err != nil {
		return nil, err
	}
	defer func() { _ = program.Close() }()
	for _, load := range program.Loads {
		if raw := load.Raw(); len(raw) >= 16 && program.ByteOrder.Uint32(raw) == loadBuildVersion {
			return []string{fmt.Sprintf("macosx_%d_0_%s", program.ByteOrder.Uint32(raw[12:])>>16, processor)}, nil
		}
	}
	return nil, fmt.Errorf("%s does not state which macOS it requires", p.binary)
}

// dataDescriptorFlag marks a ZIP member whose sizes and checksum follow its content.
const dataDescriptorFlag = 0x8

// A wheelFile is a member of a wheel's archive.
type wheelFile struct {
	name    string
	content []byte
	mode    fs.FileMode
}

// writeWheel writes a wheel with the binary and the Python client in `project` to the directory `out`.
// It needs no Python, so the release depends only on the commit and on the version of Go.
func (p releaseBinary) writeWheel(project, out string) error {
	platforms, err := p.wheelPlatforms()
	if err != nil {
		return err
	}
	if len(platforms) == 0 {
		fmt.Fprintf(os.Stderr, "skipping the wheel, which has no platform tag for %s/%s\n", p.os, p.arch)
		return nil
	}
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
	if err := w.Close(); err != nil {
		return nil, err
	}
	return removeDataDescriptors(archive.Bytes())
}

// removeDataDescriptors moves each member's sizes and checksum into its header. archive/zip writes them
// after the content, and PyPI rejects such a wheel.
func removeDataDescriptors(streamed []byte) ([]byte, error) {
	r, err := zip.NewReader(bytes.NewReader(streamed), int64(len(streamed)))
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	for _, f := range r.File {
		f.Flags &^= dataDescriptorFlag
		if err := w.Copy(f); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return archive.Bytes(), err
}
