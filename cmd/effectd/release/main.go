// Command release packages an effectd binary as a container image for `docker load` and `podman
// load`, or as a Python wheel. It is run by the build script, which creates the other release artifacts.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

func main() {
	var p releaseBinary
	flag.StringVar(&p.binary, "binary", "", "path of the binary to package")
	flag.StringVar(&p.license, "license", "LICENSE", "license file")
	flag.StringVar(&p.os, "os", "linux", "target operating system of a wheel (a GOOS value)")
	flag.StringVar(&p.arch, "arch", runtime.GOARCH, "target architecture (a GOARCH value)")
	flag.StringVar(&p.version, "version", "", "version of the image or the wheel")
	seconds := flag.Int64("time", 0, "build time, in Unix seconds")
	out := flag.String("out", "effectd-image.tar", "output file, or directory for a wheel")
	project := flag.String("wheel", "", "build a wheel with the Python client in this directory, instead of the image")
	flag.Parse()
	p.created = time.Unix(*seconds, 0).UTC()
	var err error
	if *project != "" {
		err = p.writeWheel(*project, *out)
	} else {
		err = p.writeImage(*out)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// A releaseBinary is an effectd binary with its metadata.
type releaseBinary struct {
	binary, license, os, arch, version string
	created                            time.Time
}

// writeImage builds the container image and writes it to the file `out`.
func (p releaseBinary) writeImage(out string) error {
	tag, err := name.NewTag("effectd:" + strings.ReplaceAll(p.version, "+", "-"))
	if err != nil {
		return err
	}
	files, err := p.buildLayerArchive()
	if err != nil {
		return err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil })
	if err != nil {
		return err
	}
	image, err := mutate.AppendLayers(empty.Image, layer)
	if err != nil {
		return err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return err
	}
	if image, err = mutate.ConfigFile(image, p.configure(config.DeepCopy())); err != nil {
		return err
	}
	return tarball.WriteToFile(out, tag, image)
}

// configure sets the image's runtime configuration. The node listens only on loopback, because
// the image has no certificate. EFFECTD_LISTEN and EFFECTD_CONSOLE name other addresses.
func (p releaseBinary) configure(c *v1.ConfigFile) *v1.ConfigFile {
	c.Architecture, c.OS, c.Created = p.arch, "linux", v1.Time{Time: p.created}
	c.Config = v1.Config{
		User:         fmt.Sprintf("%d:%[1]d", uid),
		Env:          []string{"PATH=/usr/bin", "EFFECTD_DATA=" + dataDir, "EFFECTD_MARKS=" + markDir},
		Entrypoint:   []string{"/usr/bin/effectd"},
		Cmd:          []string{"serve"},
		WorkingDir:   dataDir,
		Volumes:      map[string]struct{}{dataDir: {}},
		ExposedPorts: map[string]struct{}{"4222/tcp": {}, "8222/tcp": {}},
		Labels:       map[string]string{"org.opencontainers.image.version": p.version, "org.opencontainers.image.licenses": "Apache-2.0"},
	}
	return c
}
