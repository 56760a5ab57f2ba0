package table

import (
	"slices"
	"strings"
)

// splitNames splits a list of column names at its commas, except within the name of a column.
func splitNames(list string, columns []string) (names []string) {
	for pieces := strings.Split(list, ","); len(pieces) > 0; {
		n := len(pieces)
		for n > 1 && !slices.ContainsFunc(columns, isNamed(strings.Join(pieces[:n], ","))) {
			n--
		}
		names, pieces = append(names, strings.Join(pieces[:n], ",")), pieces[n:]
	}
	return names
}

// ColumnList is like [File.Column] for names that are separated by commas.
func (f *File) ColumnList(list string) (columns []int, _ error) {
	for _, name := range splitNames(list, f.Columns) {
		i, err := f.Column(name)
		if err != nil {
			return nil, err
		}
		if slices.Contains(columns, i) {
			return nil, f.Errorf(f.HeaderLine, "%q names the column %q twice; name it once", list, name)
		}
		columns = append(columns, i)
	}
	return columns, nil
}

var (
	partEscaper   = strings.NewReplacer("%", "%25", "/", "%2F")
	partUnescaper = strings.NewReplacer("%25", "%", "%2F", "/")
)

// JoinKey joins values with slashes. Like a business key, it escapes all but the last value, so that
// different lists of one length never have the same key.
func JoinKey(parts []string) string {
	var key strings.Builder
	for i, part := range parts {
		if i < len(parts)-1 {
			part = partEscaper.Replace(part) + "/"
		}
		key.WriteString(part)
	}
	return key.String()
}

// SplitKey reverses [JoinKey]. It returns at most n values, where n is positive.
func SplitKey(key string, n int) []string {
	parts := strings.SplitN(key, "/", n)
	for i := range len(parts) - 1 {
		parts[i] = partUnescaper.Replace(parts[i])
	}
	return parts
}
