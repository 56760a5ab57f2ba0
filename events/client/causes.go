package client

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
)

// causesOf returns the errors that err wraps directly.
//
//nolint:errorlint // the function unwraps one level
func causesOf(err error) []error {
	switch e := err.(type) {
	case interface{ Unwrap() []error }:
		return e.Unwrap()
	case interface{ Unwrap() error }:
		return []error{e.Unwrap()}
	}
	return nil
}

// flatten returns err and all the errors behind it, each before its causes.
func flatten(err error) []error {
	if err == nil {
		return nil
	}
	all := []error{err}
	for _, cause := range causesOf(err) {
		all = append(all, flatten(cause)...)
	}
	return all
}

var errnoNames = map[syscall.Errno]string{
	syscall.ECONNREFUSED: "ECONNREFUSED", syscall.ECONNRESET: "ECONNRESET", syscall.ECONNABORTED: "ECONNABORTED", syscall.EPIPE: "EPIPE",
	syscall.ETIMEDOUT: "ETIMEDOUT", syscall.EHOSTUNREACH: "EHOSTUNREACH", syscall.ENETUNREACH: "ENETUNREACH", syscall.ENOENT: "ENOENT",
	syscall.EACCES: "EACCES", syscall.ENOSPC: "ENOSPC", syscall.EMFILE: "EMFILE",
}

// rootCauseType names the innermost error that is more than a text. Operators group calls by it.
//
//nolint:errorlint // the loop visits every cause
func rootCauseType(err error) string {
	all := flatten(err)
	for _, cause := range slices.Backward(all) {
		errno, _ := cause.(syscall.Errno)
		switch name := typeName(cause); {
		case errnoNames[errno] != "":
			return errnoNames[errno]
		case cause == io.EOF, cause == io.ErrUnexpectedEOF:
			return "EOF"
		case !slices.Contains([]string{"errors.errorString", "errors.joinError", "fmt.wrapError", "fmt.wrapErrors", typeName(usedProofError{})}, name):
			return name
		}
	}
	return typeName(all[len(all)-1])
}

// describeStatus returns the outermost status in err, such as "HTTP 502", or "". It divides a group of calls.
//
//nolint:errorlint // the loop visits every cause
func describeStatus(err error) string {
	for _, cause := range flatten(err) {
		if code, isSMTP := smtpCodeOf(cause); isSMTP {
			return fmt.Sprint("SMTP ", code)
		}
		if program, ok := cause.(interface{ ExitCode() int }); ok && program.ExitCode() > 0 {
			return fmt.Sprint("exit ", program.ExitCode())
		}
		if status := statusOf(cause); status != 0 {
			return fmt.Sprint("HTTP ", status)
		}
	}
	return ""
}

// typeName returns a name such as "net.DNSError", without type arguments or the fields of a literal.
func typeName(err error) string {
	return strings.FieldsFunc(fmt.Sprintf("%T", err), func(r rune) bool { return strings.ContainsRune("*[ ", r) })[0]
}
