package filewrite

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
)

// A Write describes a file to create or replace, and the precondition that the file must meet.
type Write struct {
	Root    string // root directory, as specified in the contract
	Path    string // relative to Root; the parent directory must already exist
	Content []byte
	// Expect is the SHA-256 digest of the content to be replaced, in lowercase hexadecimal. If
	// Expect is empty, the write creates a new file, which must not already exist.
	Expect string
	// Mode is the file's permission bits. Zero means 0600 for a new file, and the existing
	// permissions for a replaced file.
	Mode fs.FileMode
}

// Proof indicates whether the file is known to have been written. The zero value, [Lost], means
// that the outcome is unknown.
type Proof int

// Values of [Proof].
const (
	// the file may or may not have been written, and is not known to be durable
	Lost       Proof = iota
	NotWritten       // the target is unchanged
	Written          // the file was written durably
)

func (p Proof) String() string {
	switch p {
	case NotWritten:
		return "not written"
	case Written:
		return "written"
	default:
		return "lost"
	}
}

// A Fault is the reason why a file was not written.
type Fault string

// Values of [Fault]. The first four are precondition failures.
const (
	FaultExists     Fault = "exists"      // the file to create already exists
	FaultAbsent     Fault = "absent"      // the file to replace does not exist
	FaultMismatch   Fault = "mismatch"    // the file to replace has different content
	FaultNotRegular Fault = "not_regular" // the target is a directory, symbolic link or device
	FaultInvalid    Fault = "invalid"     // the Write is malformed
	FaultEscape     Fault = "escape"      // the path escapes the root
	FaultDeadline   Fault = "deadline"    // the deadline passed or the context was canceled
	FaultIO         Fault = "io"          // a file system call failed before the target changed
)

// An Answer is the result of a write.
type Answer struct {
	Proof  Proof
	SHA256 events.Digest // digest of the content; set only if Proof is Written
	Fault  Fault         // set only if Proof is NotWritten
	Reason events.Reason // `not_sent` or `adapter_error`; empty if Proof is Written
	Detail string
}

// Options configure a write.
type Options struct {
	// Deadline is the time after which the file must not be written. It must be derived from Now,
	// so that it has a monotonic clock reading. A zero Deadline is treated as already expired.
	Deadline time.Time
	// Now returns the current time. It is called immediately before the link or rename.
	Now func() time.Time

	network func(dir *os.File) (bool, error) // replaces isOnNetworkFS in tests
}

// Validate returns an error if the write is malformed.
func (w Write) Validate() error {
	var errs []error
	if w.Root == "" {
		errs = append(errs, errors.New("root: missing"))
	}
	if strings.ContainsRune(w.Path, 0) || w.Path == "" || strings.HasSuffix(w.Path, "/") || filepath.Base(w.Path) == "." {
		errs = append(errs, errors.New("path: must end with a file name"))
	}
	switch name := filepath.Base(w.Path); {
	case IsLeftover(name):
		errs = append(errs, errors.New("path: this file name is reserved for temporary files"))
	case name == lockFileName:
		errs = append(errs, errors.New("path: this file name is reserved for the directory's lock file"))
	}
	if sum, err := hex.DecodeString(w.Expect); w.Expect != "" && (err != nil || len(sum) != 32 || strings.ToLower(w.Expect) != w.Expect) {
		errs = append(errs, errors.New("expect: must be a SHA-256 digest in lowercase hexadecimal"))
	}
	if w.Mode&^fs.ModePerm != 0 {
		errs = append(errs, errors.New("mode: only permission bits are allowed"))
	}
	return errors.Join(errs...)
}

const (
	tempFilePrefix = ".effectd-"
	tempFileSuffix = ".tmp"
)

// IsLeftover reports whether name matches the pattern that this package uses for temporary files.
// It is safe to remove such a file as long as no write in progress is using it.
func IsLeftover(name string) bool {
	return strings.HasPrefix(name, tempFilePrefix) && strings.HasSuffix(name, tempFileSuffix)
}
