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
