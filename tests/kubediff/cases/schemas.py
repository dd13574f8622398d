"""Schemas of CRDs, and values for them."""

# ruff: noqa: E501 (data, with one case or group of cases in a line)

import json

from .flow import flow

# A schema, then values for it; `old => new` is an update.
FORMATS = flow("""{date: [2020-02-29, 2021-02-29], date-time: [2020-01-02T03:04:05Z, 2020-01-02t03:04:05.1+01:00, 2020-01-02T03:04:05, '2020-01-02 03:04:05Z'], duration: [1h30m, 1d, '3 weeks', P1D, '5'],
    byte: [aGk=, aGk, ''], uri: [https://a.example, /a, a], email: [a@b.example, 'A <a@b.example>', a], hostname: [a.example, a, a_b, -a, a.example.], ipv4: [192.0.2.1, 192.0.02.1, '::ffff:192.0.2.1'],
    ipv6: ['2001:db8::1', 192.0.2.1], cidr: [192.0.2.1/24, 192.0.2.0, 192.0.02.0/24], mac: [00:00:5e:00:53:01, 0000.5e00.5301, '00:00'], uuid: [00000000-0000-4000-8000-000000000001, a],
    uuid3: [00000000-0000-4000-8000-000000000001], uuid4: [00000000-0000-4000-8000-000000000001], uuid5: [00000000-0000-5000-8000-000000000001], bsonobjectid: [00000000000000000000000a, a], isbn: [a], isbn10: ['0000000000', '0000000001'],
    isbn13: ['9780000000002', a], creditcard: [a], ssn: [a], hexcolor: ['#fff', fffa], rgbcolor: ['rgb(1,2,3)', 'rgb(256,0,0)'], password: [a], k8s-short-name: [a-b, a.b], k8s-long-name: [a.b, A], unheard: [a]}""")
ITEM = "items: {type: object, required: [k], properties: {k: {type: string, maxLength: 9}, v: {type: integer, x-kubernetes-validations: [{rule: 'self >= oldSelf'}]}}}"
SCHEMAS = [f"{{type: string, format: {name}}} {' '.join(map(json.dumps, texts))}" for name, texts in FORMATS.items()] + r"""
{type: integer, minimum: 1, maximum: 9, exclusiveMaximum: true, multipleOf: 2} 2 0 9 3 2.0 2.5 '2' null
{type: integer, format: int32} 2147483647 2147483648
{type: integer, format: int64} 9223372036854775807 9223372036854775808
{type: number, minimum: 0.5, exclusiveMinimum: true, multipleOf: 0.1} 0.5 0.7 1 0.75
{type: string, minLength: 2, maxLength: 3, pattern: '^\pL+$'} öö a abcd a1 5
{type: string, pattern: '(?=a)'}
{type: string, enum: [a, b], default: a} a c null
{type: string, enum: [a], nullable: true} null ''
{type: string, nullable: true, default: a} null
{type: string, default: 1}
{type: string, maxLength: 1, default: ab}
{type: integer, enum: [a]} 1
{type: boolean} true 'true' 0
{type: 'null'}
{type: text}
{description: untyped}
{type: array}
{type: array, items: [{type: string}]}
{type: array, uniqueItems: true, items: {type: string}}
{type: array, minItems: 1, maxItems: 2, items: {type: string}} [] [a] [a, b, c] [null] [1] {}
{type: array, items: {type: string, default: a}} [null]
{type: array, x-kubernetes-list-type: set, items: {type: string}} [a, b] [a, a, a]
{type: array, x-kubernetes-list-type: set, items: {type: object}}
{type: array, x-kubernetes-list-type: set, items: {type: object, x-kubernetes-map-type: atomic}} [{}, {}]
{type: array, x-kubernetes-list-type: bag, items: {type: string}}
{type: array, x-kubernetes-list-type: map, items: {type: object}}
{type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, properties: {k: {type: string}}}}
{type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: object}}}}
{type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, properties: {k: {type: string, default: a}}}} [{}, {k: a}] [{}, {k: b}]
{type: array, maxItems: 9, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], ITEM} [{k: a}, {k: a}] [{}] [{k: a, v: 2}] => [{k: b, v: 0}, {k: a, v: 1}] [{k: a, v: 2}] => [{k: b, v: 1}]
{type: array, maxItems: 9, ITEM}
{type: string, x-kubernetes-list-type: set}
{type: string, x-kubernetes-map-type: atomic}
{type: object, required: [a], properties: {a: {type: string}, b: {type: integer, default: 1}}} {} {a: x} {a: null} {a: x, c: 1} []
{type: object, default: {}, properties: {a: {type: object, default: {}, properties: {b: {type: integer, default: 1}}}}} null {a: null}
{type: object, default: {b: 1}, properties: {a: {type: string}}}
{type: object, minProperties: 1, maxProperties: 2, additionalProperties: {type: integer}} {} {a: 1} {a: x} {a: null} {a: 1, b: 2, c: 3}
{type: object, additionalProperties: true} {a: {b: 1}}
{type: object, additionalProperties: false} {a: 1}
{type: object, properties: {a: {type: string}}, additionalProperties: {type: string}}
{type: object, properties: {a: {type: string}}, additionalProperties: false}
{type: object, patternProperties: {a: {type: string}}}
{type: object, dependencies: {a: [b]}}
{type: object, definitions: {a: {type: string}}, id: a}
{$ref: '#/a'}
{type: string, readOnly: true, example: 1, title: a, externalDocs: {url: a}} a
{x-kubernetes-preserve-unknown-fields: true} 1 {a: [null]} null
{type: object, x-kubernetes-preserve-unknown-fields: false}
{type: object, x-kubernetes-preserve-unknown-fields: true, properties: {a: {type: object}}} {a: {b: 1}, c: {d: 1}}
{x-kubernetes-int-or-string: true} 1 a 1.5 true
{x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}], pattern: '^\d+%$'} 1 5% a {}
{type: string, x-kubernetes-int-or-string: true} 1
{type: object, x-kubernetes-embedded-resource: true}
{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true} {} {apiVersion: v1, kind: A, metadata: {name: a, other: 1}} {apiVersion: a/b/c, kind: 'a b'} {apiVersion: v1, kind: A, metadata: {name: a/b, labels: {'a b': c}}} {apiVersion: v1, kind: A, metadata: {labels: 1}}
{type: object, properties: {a: {type: string}, b: {type: string}}, oneOf: [{required: [a]}, {required: [b]}]} {} {a: x} {a: x, b: y}
{type: integer, anyOf: [{maximum: 1}, {minimum: 9}]} 1 5
{type: integer, allOf: [{minimum: 1}, {maximum: 9}], not: {enum: [5]}} 0 5 6
{type: object, anyOf: [{properties: {a: {minimum: 1}}}]}
{type: integer, anyOf: [{type: integer, default: 1, description: a}]}
{type: integer, allOf: [{x-kubernetes-validations: [{rule: 'true'}]}]}
{type: integer, RULES: [{rule: 'self > 1'}, {rule: 'self > 2', message: small, reason: FieldValueForbidden}]} 1 3 a
{type: integer, RULES: [{rule: 'false', reason: FieldValueRequired}, {rule: 'false', reason: FieldValueDuplicate}]} 1
{type: integer, RULES: [{rule: 'false', reason: Other}]}
{type: integer, RULES: [{rule: ''}]}
{type: integer, RULES: [{rule: 'true', message: "a\nb"}]}
{type: integer, RULES: [{rule: "true &&\ntrue"}]}
{type: integer, RULES: [{rule: 'false', messageExpression: '1'}]}
{type: integer, RULES: [{rule: 'false', messageExpression: '"is " + string(self)'}]} 1
{type: integer, RULES: [{rule: 'false', message: plain, messageExpression: '["a", "", "a\nb"][self]'}]} 0 1 2 3
{type: integer, default: 1, RULES: [{rule: 'self > 1'}]}
{type: integer, maximum: 5, RULES: [{rule: 'self < 3'}]} 9
{type: string, maxLength: 2, RULES: [{rule: 'self == "a"'}]} abc
{type: string, RULES: [{rule: 'self == oldSelf', message: immutable}]} a a => a a => b a => null
{type: integer, RULES: [{rule: 'self > oldSelf.orValue(5)', optionalOldSelf: true}]} 1 6 6 => 7 6 => 6
{type: integer, RULES: [{rule: 'self > 1', optionalOldSelf: true}]}
{type: object, properties: {a: {type: object, additionalProperties: {type: string}}}, RULES: [{rule: 'false', fieldPath: ".a['b.c']"}, {rule: 'false', fieldPath: .a}]} {}
{type: object, RULES: [{rule: 'false', fieldPath: .absent}]}
{type: object, properties: {a: {type: array, items: {type: string}}}, RULES: [{rule: 'false', fieldPath: '.a[0]'}]}
{type: object, maxProperties: 9, additionalProperties: {type: integer, RULES: [{rule: 'self >= oldSelf'}, {rule: 'self > 0'}]}} {a.b: 0} {a: 2} => {a: 1, b: 1}
{type: array, items: {type: string, RULES: [{rule: 'self.matches("^[a-z]+$")'}]}} [a]
{type: array, maxItems: 9, items: {type: string, maxLength: 9, RULES: [{rule: 'self.matches("^[a-z]+$")'}]}} [a, B, C]
{x-kubernetes-preserve-unknown-fields: true, RULES: [{rule: 'self.a == 1'}]} {a: 1}
{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true, RULES: [{rule: 'self.kind == "A" && self.metadata.name == "a"'}]} {apiVersion: v1, kind: A, metadata: {name: b}}
{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true, RULES: [{rule: 'has(self.metadata.labels)'}]}
""".replace("ITEM", ITEM).replace("RULES", "x-kubernetes-validations").strip().splitlines()
