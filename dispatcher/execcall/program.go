package execcall

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
)

var (
	errDigestMismatch = errors.New("the program's SHA-256 digest does not match adapter.sha256 in the operation's contract")
	errNotRegular     = errors.New("the program is not a regular file")
	errNotExecutable  = errors.New("the node does not have permission to execute the program")
)

// A program is an open executable whose SHA-256 has been verified.
type program struct{ *os.File }

// openVerifiedProgram opens the program and verifies that its SHA-256 digest matches the one in the
// call (invariant X2).
func openVerifiedProgram(call Call) (program, error) {
	// Use O_NONBLOCK so that the open does not block if the path refers to a FIFO.
	f, err := os.OpenFile(call.Argv[0], os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return program{}, fmt.Errorf("program: %w", stripPathFromError(err))
	}
	if err := checkDigest(f, call.SHA256); err != nil {
		_ = f.Close()
		return program{}, err
	}
	return program{f}, nil
}

func checkDigest(f *os.File, want events.Digest) error {
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("program: %w", stripPathFromError(err))
	}
	if !info.Mode().IsRegular() {
		return errNotRegular
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return fmt.Errorf("program: %w", stripPathFromError(err))
	}
	if hex.EncodeToString(sum.Sum(nil)) != string(want) {
		return errDigestMismatch
	}
	return nil
}

// stripPathFromError strips the path from a file system error.
func stripPathFromError(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return p.Err
	}
	return err
}

// Check looks for problems that would currently prevent the call's program from starting, and
// returns an error if it finds one. A nil error does not guarantee that the program will start.
func Check(call Call) error {
	if err := call.Validate(); err != nil {
		return err
	}
	p, err := openVerifiedProgram(call)
	if err != nil {
		return err
	}
	defer p.Close()
	if unix.Access(call.Argv[0], unix.X_OK) != nil {
		return errNotExecutable
	}
	return nil
}
