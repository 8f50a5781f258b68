package ringward

import (
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"ringward/internal/wire"
)

func decodeAll[Message, Value any](messages []Message, decode func(Message) (Value, error)) ([]Value, error) {
	var values []Value
	for _, message := range messages {
		value, err := decode(message)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}

func decodeVerdict(result wire.CheckResult) (bool, error) {
	if result != wire.CheckResult_CHECK_RESULT_ALLOWED && result != wire.CheckResult_CHECK_RESULT_DENIED {
		return false, invalidResponse("unknown verdict %v", result)
	}
	return result == wire.CheckResult_CHECK_RESULT_ALLOWED, nil
}

func decodeEvidence(evidence *wire.Evidence) (Fact, error) {
	if attribute := evidence.GetAttribute(); attribute != nil {
		return decodeAttribute(attribute)
	}
	return decodeRelationship(&wire.Relationship{Tuple: evidence.GetTuple(), EndsAt: evidence.Until})
}

func decodeChangedFact(change *wire.FeedChange) (Fact, error) {
	if attribute := change.GetAttribute(); attribute != nil {
		return decodeAttribute(attribute)
	}
	return decodeRelationship(&wire.Relationship{Tuple: change.GetTuple(), StartsAt: change.StartsAt, EndsAt: change.EndsAt})
}

func decodeRelationship(stored *wire.Relationship) (Relationship, error) {
	entity, s := stored.Tuple.GetEntity(), stored.Tuple.GetSubject()
	if entity == nil || s == nil {
		return Relationship{}, invalidResponse("incomplete relationship {%v}", stored)
	}
	r := Entity{entity.Type, entity.Id}.Relationship(stored.Tuple.Relation, decodeSubject(s))
	r.StartsAt, r.EndsAt = decodeTime(stored.StartsAt), decodeTime(stored.EndsAt)
	return r, nil
}

func decodeSubject(s *wire.Subject) Subject {
	switch {
	case s.Relation != "":
		return SubjectSet{Entity{s.Type, s.Id}, s.Relation}
	case s.Id == "*":
		return Everyone{s.Type}
	}
	return Entity{s.Type, s.Id}
}

func decodeTime(timestamp *timestamppb.Timestamp) *time.Time {
	if timestamp == nil {
		return nil
	}
	t := timestamp.AsTime()
	return &t
}

func decodeAttribute(stored *wire.Attribute) (Attribute, error) {
	var value any
	var err error
	url, data := stored.Value.GetTypeUrl(), stored.Value.GetValue()
	switch url[strings.LastIndex(url, "/")+1:] {
	case "base.v1.BooleanValue":
		value, err = unpack(data, &wire.BooleanValue{})
	case "base.v1.StringValue":
		value, err = unpack(data, &wire.StringValue{})
	case "base.v1.IntegerValue":
		value, err = unpack(data, &wire.IntegerValue{})
	case "base.v1.DoubleValue":
		value, err = unpack(data, &wire.DoubleValue{})
	case "base.v1.BooleanArrayValue":
		value, err = unpack(data, &wire.BooleanArrayValue{})
	case "base.v1.StringArrayValue":
		value, err = unpack(data, &wire.StringArrayValue{})
	case "base.v1.IntegerArrayValue":
		value, err = unpack(data, &wire.IntegerArrayValue{})
	case "base.v1.DoubleArrayValue":
		value, err = unpack(data, &wire.DoubleArrayValue{})
	}
	if value == nil || err != nil || stored.Entity == nil {
		return Attribute{}, invalidResponse("cannot read the attribute %q of type %q", stored.Attribute, url)
	}
	return Attribute{Entity{stored.Entity.Type, stored.Entity.Id}, stored.Attribute, value}, nil
}

type valueMessage[T any] interface {
	proto.Message
	GetData() T
}

// unpack returns the value of an attribute, with integers as int.
func unpack[T any](data []byte, message valueMessage[T]) (any, error) {
	if err := proto.Unmarshal(data, message); err != nil {
		return nil, err
	}
	switch value := any(message.GetData()).(type) {
	case int32:
		return int(value), nil
	case []int32:
		return decodeAll(value, func(number int32) (int, error) { return int(number), nil })
	default:
		return value, nil
	}
}

var operators = map[wire.Condition_Operator]Operator{
	wire.Condition_OPERATOR_ANY:     OperatorAny,
	wire.Condition_OPERATOR_ALL:     OperatorAll,
	wire.Condition_OPERATOR_NOT:     OperatorNot,
	wire.Condition_OPERATOR_IN:      OperatorIn,
	wire.Condition_OPERATOR_IS_TRUE: OperatorIsTrue,
}

func decodeCondition(found *wire.Condition) (Condition, error) {
	operands, err := decodeAll(found.GetOperands(), decodeCondition)
	if err != nil {
		return Condition{}, err
	}
	operator := operators[found.GetOperator()]
	if !operator.takes(len(operands)) {
		return Condition{}, invalidResponse("unknown operator %v with %d operands", found.GetOperator(), len(operands))
	}
	return Condition{Operator: operator, Operands: operands, Column: found.Column, Values: found.Values}, nil
}
