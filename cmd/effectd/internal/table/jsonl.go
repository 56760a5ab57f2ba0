package table

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"slices"
	"strings"
)

type object = map[string]jsontext.Value

// eachObject calls visit for every line that is not empty, until visit returns false.
func (f *File) eachObject(visit func(line int, o object) bool) error {
	number := 0
	for line := range bytes.Lines(f.text) {
		number++
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var o object
		if err := json.Unmarshal(line, &o); err != nil {
			return f.Errorf(number, "the line is not one complete JSON object; check whether the file is cut off (%w)", err)
		}
		if !visit(number, o) {
			break
		}
	}
	return nil
}

// findMembers makes a column of every member that occurs.
func (f *File) findMembers() error {
	members := object{}
	err := f.eachObject(func(_ int, o object) bool {
		maps.Copy(members, o)
		return len(members) <= maxColumns
	})
	if len(members) > maxColumns {
		return f.Errorf(0, "the objects have more than %d different members; remove the unused ones", maxColumns)
	}
	f.Columns = slices.Sorted(maps.Keys(members))
	return err
}

func (f *File) readObjects(yield func(Row, error) bool) {
	_ = f.eachObject(func(line int, o object) bool { // findMembers has checked the syntax
		row := Row{Line: line, Cells: make([]string, len(f.Columns)), JSON: make([][]byte, len(f.Columns))}
		for i, name := range f.Columns {
			value := o[name]
			row.JSON[i] = value
			switch value.Kind() {
			case 'n':
			case '"':
				text, _ := jsontext.AppendUnquote(nil, value)
				row.Cells[i] = strings.TrimFunc(string(text), isBlank)
			default:
				row.Cells[i] = string(value)
			}
		}
		return yield(row, nil)
	})
}

func (r Row) isJSONNumber(column int) bool {
	return r.JSON != nil && jsontext.Value(r.JSON[column]).Kind() == '0'
}
