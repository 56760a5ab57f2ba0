package archive

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"path/filepath"

	fastgzip "github.com/klauspost/compress/gzip" // for writing; its reader gives less of a file that is cut
	"github.com/klauspost/compress/zstd"
)

// form is how an export is compressed.
type form int

const (
	plain form = iota
	gzipped
	zstandard
)

// formNamed is the form that the extension of a new file asks for.
func formNamed(file string) form {
	switch filepath.Ext(file) {
	case ".gz":
		return gzipped
	case ".zst":
		return zstandard
	}
	return plain
}

const magicSize = 4

// How a member begins. That of gzip includes the one method that there is.
var (
	gzipMagic = []byte{0x1f, 0x8b, 0x08}
	zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}
)

// formOf is the form that the first bytes have.
func formOf(in *bufio.Reader) form {
	magic, _ := in.Peek(magicSize)
	switch {
	case bytes.HasPrefix(magic, gzipMagic[:2]):
		return gzipped
	case bytes.Equal(magic, zstdMagic):
		return zstandard
	}
	return plain
}

// compress makes one member of a text.
func compress(text []byte, f form) (_ []byte, err error) {
	var out bytes.Buffer
	var z io.WriteCloser
	if f == gzipped {
		z = fastgzip.NewWriter(&out)
	} else if z, err = zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1)); err != nil {
		return nil, err
	}
	_, err = z.Write(text)
	err = errors.Join(err, z.Close())
	return out.Bytes(), err
}

// maxWindow bounds what a compressed file may make its reader hold.
const maxWindow = 64 << 20

// expand reads all members of a compressed file as one text. A cut file ends with
// io.ErrUnexpectedEOF.
func expand(in io.Reader, f form) (io.Reader, func(), error) {
	switch f {
	case gzipped:
		z, err := gzip.NewReader(in)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return z, func() {}, err
	case zstandard:
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, nil, err
		}
		return z, z.Close, nil
	}
	return in, func() {}, nil
}
