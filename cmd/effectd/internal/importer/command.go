package importer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var envAssignmentPattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*=`)

// ParseCommand parses the command line of an MCP server, resolving it against the current
// directory. The returned Server keeps that directory and HOME, because any argument may be a
// relative path, and many programs read their settings from the home directory.
func ParseCommand(line string) (Server, error) {
	words, err := splitWords(line)
	if err != nil {
		return Server{}, err
	}
	program := slices.IndexFunc(words, func(word string) bool { return !envAssignmentPattern.MatchString(word) })
	if program < 0 {
		return Server{}, errors.New("the command does not specify a program to run")
	}
	s := Server{Env: words[:program], Command: words[program:]}
	if s.Command[0], err = exec.LookPath(s.Command[0]); err != nil {
		return Server{}, err
	}
	if s.Command[0], err = filepath.Abs(s.Command[0]); err != nil {
		return Server{}, err
	}
	s.Home = os.Getenv("HOME")
	s.Dir, err = os.Getwd()
	return s, err
}

// credentialName matches the end of the name of a variable, flag or URL parameter that holds a credential.
const credentialName = `(?i:passw(or)?d|passphrase|secret|credentials?|token|authorization|(api|access|private|secret)[-_]?key)|_(KEY|PAT|PASS|PWD)`

var (
	credentialFlagPattern = regexp.MustCompile(`^--?[\w-]*(` + credentialName + `)$`)
	// A value that starts like a path or a variable names the place of a credential.
	credentialPattern = regexp.MustCompile(`(` + credentialName + `)=[^/.~$\s-]|://[^/@\s]*:[^/@\s]+@|(?i:\bbearer) [^$\s]{8}`)
)

// FindCredential describes the place of a value that looks like a credential, or returns "". The
// server's settings are part of each file, and so stay in the log.
func (s Server) FindCredential() string {
	for _, pair := range s.Env {
		if credentialPattern.MatchString(pair) {
			name, _, _ := strings.Cut(pair, "=")
			return "the variable " + name
		}
	}
	for i, word := range s.Command {
		if i > 0 && credentialFlagPattern.MatchString(s.Command[i-1]) {
			word = s.Command[i-1] + "=" + word
		}
		if credentialPattern.MatchString(word) {
			return fmt.Sprintf("argument %d of the command", i)
		}
	}
	if credentialPattern.MatchString(s.URL) {
		return "the URL"
	}
	return ""
}

// splitWords splits a command line using POSIX shell quoting rules. It performs no expansion, and
// rejects unquoted shell operators.
func splitWords(line string) (words []string, err error) {
	var word []byte
	var inWord bool
	var quote byte
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case quote != 0 && c == quote:
			quote = 0
		case quote == '\'':
			word = append(word, c)
		case c == '\\' && i+1 == len(line):
			return nil, errors.New("the command ends with a backslash")
		case c == '\\' && line[i+1] == '\n':
			i++
		case c == '\\' && (quote == 0 || strings.IndexByte("\"\\$`", line[i+1]) >= 0):
			i++
			word, inWord = append(word, line[i]), true
		case quote != 0:
			word = append(word, c)
		case c == '\'' || c == '"':
			quote, inWord = c, true
		case c == ' ' || c == '\t' || c == '\n':
			if inWord {
				words, word, inWord = append(words, string(word)), nil, false
			}
		case strings.IndexByte("|&;<>", c) >= 0:
			return nil, fmt.Errorf("the command contains the shell character %q, but it will not be run by a shell; quote the character, or put the "+
				"command in a script", c)
		default:
			word, inWord = append(word, c), true
		}
	}
	if quote != 0 {
		return nil, fmt.Errorf("the command is missing a closing quote (%c)", quote)
	}
	if inWord {
		words = append(words, string(word))
	}
	return words, nil
}
