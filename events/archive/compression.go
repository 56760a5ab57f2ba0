package archive

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"path/filepath"

	// This package is used only for writing, because its reader recovers less data from a truncated
	// file than the standard library's.
	fastgzip "github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// compression is the compression format of an export.
type compression int

const (
	compressionNone compression = iota
	compressionGzip
	compressionZstd
)

// compressionFromExtension returns the compression format that corresponds to a file's extension.
func compressionFromExtension(file string) compression {
	switch filepath.Ext(file) {
	case ".gz":
		return compressionGzip
	case ".zst":
		return compressionZstd
	}
	return compressionNone
}

const magicSize = 4

// Magic numbers at the start of a compressed member. gzipMagic includes the byte for deflate, which
// is gzip's only compression method.
var (
	gzipMagic = []byte{0x1f, 0x8b, 0x08}
	zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}
)

// detectCompression determines the input's compression format by peeking at its first few bytes.
func detectCompression(in *bufio.Reader) compression {
	magic, _ := in.Peek(magicSize)
	switch {
	case bytes.HasPrefix(magic, gzipMagic[:2]):
		return compressionGzip
	case bytes.Equal(magic, zstdMagic):
		return compressionZstd
	}
	return compressionNone
}

// compress compresses text into a single gzip member or zstd frame.
func compress(text []byte, f compression) (_ []byte, err error) {
	var out bytes.Buffer
	var z io.WriteCloser
	if f == compressionGzip {
		z = fastgzip.NewWriter(&out)
	} else if z, err = zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1)); err != nil {
		return nil, err
	}
	_, err = z.Write(text)
	err = errors.Join(err, z.Close())
	return out.Bytes(), err
}

// maxDecoderWindow limits the memory that a compressed file can make the decoder allocate.
const maxDecoderWindow = 64 << 20

// decompress returns a reader that yields the decompressed contents of all the gzip members or zstd
// frames in the input, in order. If the input is truncated, the reader returns
// [io.ErrUnexpectedEOF].
func decompress(in io.Reader, f compression) (io.Reader, func(), error) {
	switch f {
	case compressionGzip:
		z, err := gzip.NewReader(in)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return z, func() {}, err
	case compressionZstd:
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxDecoderWindow))
		if err != nil {
			return nil, nil, err
		}
		return z, z.Close, nil
	}
	return in, func() {}, nil
}
