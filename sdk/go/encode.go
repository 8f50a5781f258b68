package ringward

import (
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"ringward/internal/wire"
)

const (
	valueURLPrefix  = "type.googleapis.com/base.v1."
	largestExact    = 1 << 53
	maxContextDepth = 100
)

var isName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`).MatchString

// isID refuses what has a meaning in text forms. The node checks lengths and the remaining characters.
func isID(id string) bool {
	isReserved := func(r rune) bool { return r <= ' ' || r == '#' || r == '$' || r == '*' }
	return id != "" && utf8.ValidString(id) && !strings.ContainsFunc(id, isReserved)
}

func invalidEntity(text string) error {
	hint := ""
	if strings.ContainsAny(text, "#*") {
		hint = "; for a group of subjects use SubjectSet or Everyone"
	}
	return fmt.Errorf("%w: expected type:id, without blanks or any of #$* in the id, got %q%s", ErrInvalidReference, text, hint)
}

// encoder converts plain values to wire messages. It keeps the first error, and then its messages must not be sent.
type encoder struct{ err error }

type encodedFacts struct {
	relationships []*wire.RelationshipWrite
	attributes    []*wire.Attribute
}

func (e *encoder) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

func (e *encoder) refuseValue(format string, args ...any) {
	e.fail(fmt.Errorf("%w: %s", ErrInvalidValue, fmt.Sprintf(format, args...)))
}

func (e *encoder) name(name string) string {
	if !isName(name) {
		e.fail(fmt.Errorf("%w: expected the name of a type, relation or attribute, got %q", ErrInvalidReference, name))
	}
	return name
}

// setNames stores the list of an option. It refuses an empty list, which on the wire would select everything.
func (e *encoder) setNames(list *[]string, option string, names []string) {
	if len(names) == 0 || *list != nil {
		e.fail(fmt.Errorf("%w: expected %s once, with at least one name", ErrInvalidReference, option))
	}
	for _, name := range names {
		*list = append(*list, e.name(name))
	}
}

func (e *encoder) entity(entity Entity) *wire.Entity {
	if !isName(entity.Type) || !isID(entity.ID) {
		e.fail(invalidEntity(entity.String()))
	}
	return &wire.Entity{Type: entity.Type, Id: entity.ID}
}

func (e *encoder) subject(subject Subject) *wire.Subject {
	if subject != nil {
		switch s := subject.AsSubject().(type) {
		case Entity:
			return &wire.Subject{Type: s.Type, Id: e.entity(s).Id}
		case SubjectSet:
			return &wire.Subject{Type: s.Entity.Type, Id: e.entity(s.Entity).Id, Relation: e.name(s.Relation)}
		case Everyone:
			return &wire.Subject{Type: e.name(s.Type), Id: "*"}
		}
	}
	e.fail(fmt.Errorf("%w: expected an Entity, SubjectSet or Everyone as the subject, got %T", ErrInvalidReference, subject))
	return &wire.Subject{}
}

func (e *encoder) target(target Target) (entity *wire.Entity, permission string) {
	if target == nil {
		e.fail(fmt.Errorf("%w: the target is nil", ErrInvalidReference))
		return nil, ""
	}
	p := target.AsPermission()
	return e.entity(p.Entity), p.Name
}

func (e *encoder) tuple(r Relationship) *wire.Tuple {
	return &wire.Tuple{Entity: e.entity(r.Entity), Relation: e.name(r.Relation), Subject: e.subject(r.Subject)}
}

func (e *encoder) facts(facts []Fact) (encoded encodedFacts) {
	for _, fact := range facts {
		if fact == nil {
			e.fail(fmt.Errorf("%w: a fact is nil", ErrInvalidReference))
			break
		}
		fact.encodeFact(e, &encoded)
	}
	return encoded
}

func (r Relationship) encodeFact(e *encoder, into *encodedFacts) {
	timestamp := func(name string, t *time.Time) *timestamppb.Timestamp {
		if t == nil {
			return nil
		}
		if t.IsZero() {
			e.refuseValue("the %s of %v is the zero time", name, r)
		}
		return &timestamppb.Timestamp{Seconds: t.Unix()}
	}
	into.relationships = append(into.relationships, &wire.RelationshipWrite{
		Tuple: e.tuple(r), StartsAt: timestamp("start", r.StartsAt), EndsAt: timestamp("end", r.EndsAt),
	})
}

func (a Attribute) encodeFact(e *encoder, into *encodedFacts) {
	value := e.attributeValue(a)
	if value == nil {
		e.refuseValue("attribute %q: expected a bool, string, int or float64, or a slice of one, got %T", a.Name, a.Value)
		return
	}
	data, err := proto.Marshal(value)
	if err != nil {
		e.refuseValue("attribute %q: %v", a.Name, err)
	}
	packed := &anypb.Any{TypeUrl: valueURLPrefix + string(proto.MessageName(value).Name()), Value: data}
	into.attributes = append(into.attributes, &wire.Attribute{Entity: e.entity(a.Entity), Attribute: e.name(a.Name), Value: packed})
}

func (e *encoder) attributeValue(a Attribute) proto.Message {
	narrow := func(number reflect.Value) int32 {
		if number.Int() < math.MinInt32 || number.Int() > math.MaxInt32 {
			e.refuseValue("attribute %q: %v is out of range for an integer of 32 bits", a.Name, number)
		}
		return int32(number.Int())
	}
	switch value := a.Value.(type) {
	case bool:
		return &wire.BooleanValue{Data: value}
	case string:
		return &wire.StringValue{Data: value}
	case float64:
		return &wire.DoubleValue{Data: value}
	case int, int32, int64:
		return &wire.IntegerValue{Data: narrow(reflect.ValueOf(value))}
	case []bool:
		return &wire.BooleanArrayValue{Data: value}
	case []string:
		return &wire.StringArrayValue{Data: value}
	case []float64:
		return &wire.DoubleArrayValue{Data: value}
	case []int, []int32, []int64:
		array := &wire.IntegerArrayValue{}
		for _, number := range reflect.ValueOf(value).Seq2() {
			array.Data = append(array.Data, narrow(number))
		}
		return array
	}
	return nil
}

func (e *encoder) context(data map[string]any, facts []Fact) *wire.Context {
	if len(data) == 0 && len(facts) == 0 {
		return nil
	}
	encoded := e.facts(facts)
	result := &wire.Context{Attributes: encoded.attributes, Data: e.contextValue(data, "context", 0).GetStructValue()}
	for _, each := range encoded.relationships {
		if each.StartsAt != nil || each.EndsAt != nil {
			e.refuseValue("a contextual relationship cannot have a start or an end")
		}
		result.Tuples = append(result.Tuples, each.Tuple)
	}
	return result
}

// contextValue avoids encoding/json, which would turn a nil slice into null and replace invalid UTF-8.
func (e *encoder) contextValue(value any, path string, depth int) *structpb.Value {
	if depth > maxContextDepth {
		e.refuseValue("%s: nested more than %d levels", path, maxContextDepth)
	}
	v := reflect.ValueOf(value)
	if e.err != nil || value == nil || (v.Kind() == reflect.Pointer && v.IsNil()) {
		return structpb.NewNullValue()
	}
	v, err := underlying(value)
	switch kind := v.Kind(); {
	case err != nil:
		e.refuseValue("%s: %v", path, err)
	case kind == reflect.Pointer:
		return e.contextValue(v.Elem().Interface(), path, depth+1)
	case kind == reflect.Bool:
		return structpb.NewBoolValue(v.Bool())
	case kind == reflect.String:
		return structpb.NewStringValue(v.String())
	case v.CanFloat() && !math.IsNaN(v.Float()) && !math.IsInf(v.Float(), 0):
		return structpb.NewNumberValue(v.Float())
	case v.CanInt() && -largestExact <= v.Int() && v.Int() <= largestExact:
		return structpb.NewNumberValue(float64(v.Int()))
	case v.CanUint() && v.Uint() <= largestExact:
		return structpb.NewNumberValue(float64(v.Uint()))
	case v.CanInt() || v.CanUint():
		e.refuseValue("%s: %v would be rounded, as numbers are sent as doubles; send it as a string", path, value)
	case (kind == reflect.Slice || kind == reflect.Array) && v.Type().Elem().Kind() != reflect.Uint8:
		list := &structpb.ListValue{}
		for _, item := range v.Seq2() {
			list.Values = append(list.Values, e.contextValue(item.Interface(), path, depth+1))
		}
		return structpb.NewListValue(list)
	case kind == reflect.Map && v.Type().Key().Kind() == reflect.String:
		fields := map[string]*structpb.Value{}
		for key, item := range v.Seq2() {
			fields[key.String()] = e.contextValue(item.Interface(), path+"."+key.String(), depth+1)
		}
		return structpb.NewStructValue(&structpb.Struct{Fields: fields})
	default:
		e.refuseValue("%s: this %T cannot be sent; use JSON values, times or UUIDs", path, value)
	}
	return nil
}

// underlying returns the number of a json.Number, the text of a value such as a time or UUID, or else the value.
func underlying(value any) (reflect.Value, error) {
	var err error
	switch given := value.(type) {
	case json.Number:
		if strings.ContainsAny(given.String(), ".eE") {
			value, err = given.Float64()
		} else {
			value, err = given.Int64()
		}
	case encoding.TextMarshaler:
		var text []byte
		text, err = given.MarshalText()
		value = string(text)
	}
	return reflect.ValueOf(value), err
}
