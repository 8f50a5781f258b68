"""Runs the tests of the Go client, and compiles programs against generated types."""

import re
import shutil
from itertools import product

import pytest
import trustme
from google.protobuf.descriptor_pb2 import FileDescriptorSet

from ringward.model.errors import InvalidRequest
from ringward.proto.generate_client import descriptors
from ringward.schema.compiler import compile_schema
from ringward.tools.schemas.codegen import go
from tests.sdk.languages.runners import go_test
from tests.support.certificates import Files, issue
from tests.support.renamed_schemas import LIVE
from tests.support.running_node import running_node
from tests.support.toolchains import GO, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

INTEGRATION = GO / "integration"
SCHEMA = (INTEGRATION / "schema" / "schema.perm").read_text()
PROGRAM = """package main
import ("context"; "time"; "ringward"; "app/schema")
var c, ctx, types = new(ringward.Client), context.Background(), schema.Types
var ann, home, plan = schema.User("ann"), schema.Folder("home"), schema.Document("plan")
func main() {}
"""
MISTAKES = [  # a statement, and what makes it right and wrong
    ("c.Check(ctx, ann, plan.%s())", "View", "Veiw"),
    ("c.Check(ctx, ann, plan.%s())", "Viewer", "Browse"),
    ("c.Check(ctx, ann, %s)", "plan.View()", '"view"'),
    ("c.Check(ctx, %s, plan.View())", "ann", '"user:ann"'),
    ("c.Check(ctx, %s)", "ann, plan.View()", "plan.View(), ann"),
    ("c.CheckMany(ctx, []ringward.Question{{ann, %s.Browse()}})", "home", "plan"),
    ("ringward.Filter(ctx, c, ann, []schema.FolderRef{home}, schema.%s)", "FolderRef.Browse", "DocumentRef.View"),
    ("c.LookupEntities(ctx, ann, types.Document.%s())", "View", "Browse"),
    ("c.LookupSubjects(ctx, %s, plan.View())", "types.User.Subjects()", '"user"'),
    ("c.LookupFilter(ctx, ann, types.Document.WithColumns(schema.%sColumns{}).View())", "Document", "Folder"),
    ('_ = schema.DocumentColumns{%s: ringward.Text("a")}', "Viewer_Folder_Viewer", "Sizes"),
    ("c.Write(ctx, plan.Folder().Is(%s))", "home", "ann"),
    ("c.Write(ctx, plan.Folder().Is(%s))", "home", '"home"'),
    ("c.Write(ctx, plan.Viewer().Is(%s))", "home.Viewer()", "home"),
    ("c.Write(ctx, plan.Viewer().Is(%s))", "home.Viewer()", "plan.Viewer()"),
    ("c.Write(ctx, plan.%s().Is(types.User.Everyone()))", "Viewer", "Blocked"),
    ("c.Write(ctx, plan.%s().Is(ann))", "Viewer", "View"),
    ("c.Write(ctx, plan.Public().Is(%s))", "true", '"true"'),
    ("c.Write(ctx, plan.Sizes().Is([]%s{1}))", "int", "float64"),
    ("c.Delete(ctx, plan.Viewer()%s)", ".Match()", ""),
    ("c.NotAfter(time.Now()).%s(ctx)", "Write", "Add"),
    ("c.%s(ctx, types.Document.Match(), ringward.IDPrefix(`a`))", "Count", "Delete"),
    ("c.%s(ctx, plan.Match(), ringward.Relations(`a`))", "RelationshipsWith", "AttributesWith"),
    ("_ = ringward.Change{MustExist: []ringward.Selection{%s}}", "plan.Match()", "ringward.Relations(`a`)"),
    ("schema.User(%s)", '"7"', "7"),
]
ODD_NAMES = re.findall(
    r"\w+",
    """type func range nil error init main ringward a a_b aB A_b AB a__b a_1 a1 _ __ x X x_a X_a X_X a_ref a_columns ref
    columns types match as_subject as_entity with_columns everyone subjects id i_d lookup read_byte format is string""",
)
REGISTRY = """package main
import (
    "os"
    _ "ringward"
    "google.golang.org/protobuf/proto"
    "google.golang.org/protobuf/reflect/protodesc"
    "google.golang.org/protobuf/reflect/protoregistry"
    "google.golang.org/protobuf/types/descriptorpb"
)
func main() {
    var set descriptorpb.FileDescriptorSet
    data, _ := os.ReadFile("contract.binpb")
    proto.Unmarshal(data, &set)
    for _, each := range set.File {
        file, err := protodesc.FileOptions{AllowUnresolvable: true}.New(each, protoregistry.GlobalFiles)
        if err == nil && protoregistry.GlobalFiles.RegisterFile(file) == nil { println(file.Path()) }
    }
}
"""


@pytest.fixture
def project(tmp_path):
    """A module outside the checkout that uses the client."""
    for name in ("go.mod", "go.sum"):
        shutil.copy(GO / name, tmp_path)
    run("go", "mod", "edit", "-module=app", "-require=ringward@v0.0.0", f"-replace=ringward={GO}", cwd=tmp_path)
    (tmp_path / "schema").mkdir()
    return tmp_path


def rendered(schema):
    return go.render(compile_schema(schema), package="schema")


def test_client_against_fake_nodes():
    go_test(".", cwd=GO)


@pytest.mark.extended
def test_typed_calls_and_sql_against_a_node(node, database):
    assert (INTEGRATION / "schema" / "schema.go").read_text() == rendered(SCHEMA), "run ringward schema types again"
    go_test("TestTyped|TestSQL", TEST_NODE=node.grpc, TEST_DATABASE=database, PGSSLMODE="disable")


@pytest.mark.extended
def test_tls_with_a_private_ca_and_client_certificates(tmp_path):
    ca, files = trustme.CA(), Files(tmp_path)
    files.write(issue(ca))
    files.client_ca.write_bytes(ca.cert_pem.bytes())
    paths = {"cert": files.cert, "key": files.key, "client-ca": files.client_ca}
    flags = [f"--grpc-tls-{name}-path={path}" for name, path in paths.items()]
    with running_node("--grpc-tls-enabled", "--authn-enabled=false", *flags, home=tmp_path) as addresses:
        go_test("TestTLS", TEST_NODE=addresses.grpc, TEST_CERTIFICATES=str(tmp_path))


@pytest.mark.extended
def test_a_node_without_watch_ends_a_watch_with_the_reason(tmp_path):
    with running_node("--service-watch-enabled=false", home=tmp_path) as addresses:
        go_test("TestWatchTurnedOff", TEST_NODE=addresses.grpc)


def test_only_mistakes_fail_to_compile(project):
    (project / "schema" / "schema.go").write_text(rendered(SCHEMA))
    lines = [f"func _() {{ {statement % part} }}" for statement, *parts in MISTAKES for part in parts]
    program = PROGRAM + "\n".join(lines)
    (project / "main.go").write_text(program)
    output = run("go", "build", "-gcflags=-e", ".", cwd=project, check=False).stdout
    failed = {program.splitlines()[int(number) - 1] for number in re.findall(r"main\.go:(\d+)", output)}
    assert failed == set(lines[1::2]), output


@pytest.mark.extended
def test_odd_names_compile_and_keep_their_meaning(project):
    members = {
        "relations": "relation {0} @{0} @{0}:* @relations#{0}",
        "attributes": "attribute {0} boolean",
        "permissions": "permission {0} = owner",
    }
    schema = [f"entity {name} {{ relation a @a @a\n relation X_a @a:* }}" for name in ODD_NAMES]
    for entity, member in members.items():
        schema += [f"entity {entity} {{ relation owner @a", *map(member.format, ODD_NAMES), "}"]
    (project / "schema" / "schema.go").write_text(rendered("\n".join(schema)))
    (project / "main.go").write_text("""package main
        import ("fmt"; "app/schema")
        func main() {
            p, r := schema.Permissions("1"), schema.Relations("1")
            fmt.Println(p.AB(), p.X_aB(), p.X_match(), r.Func().Is(schema.Func("2")), schema.X__("3"))
        }""")
    assert run("gofmt", "-d", "schema", cwd=project).stdout == ""
    run("go", "vet", "./schema", cwd=project)
    expected = ["permissions:1#a_b", "permissions:1#aB", "permissions:1#match", "relations:1#func@func:2", "_:3"]
    assert run("go", "run", ".", cwd=project).stdout.split() == expected


@pytest.mark.extended
def test_old_names_compile_and_are_deprecated(project):
    source = rendered(LIVE + "entity page { relation editor @team#people }")
    (project / "schema" / "schema.go").write_text(source)
    (project / "main.go").write_text("""package main
        import ("fmt"; "app/schema")
        func main() {
            d, t, c := schema.Doc("1"), schema.Team("a"), schema.DocColumns{}
            c.Blocked_Team_Member, c.Public = c.Banned_Team_People, schema.PageColumns{}.Editor
            fmt.Println(d.Blocked().Is(t.Member()), d.Banned().Is(t.People()), d.Public().Is(true).Name)
        }""")
    assert run("gofmt", "-d", "schema", cwd=project).stdout == ""
    expected = ["doc:1#blocked@team:a#member", "doc:1#banned@team:a#people", "public"]
    assert run("go", "run", ".", cwd=project).stdout.split() == expected
    assert "//\n// Deprecated: Use Banned.\nfunc (e DocRef) Blocked()" in source
    assert "// Deprecated: Use Banned_Team_People.\n\tBlocked_Team_Member " in source


def test_no_two_names_share_an_identifier():
    parts = ("", "a", "A", "x", "X", "_", "1", "ref", "Ref")
    names = {name for name in map("".join, product(parts, repeat=4)) if name.isidentifier()}
    assert len({go._type_name(name, suffix) for name in names for suffix in ("", "Ref")}) == 2 * len(names)
    assert len(set(map(go._member_name, names))) == len(names)


@pytest.mark.parametrize("package", ["", "_", "func", "my-schema"])
def test_invalid_package_name_is_refused(package):
    with pytest.raises(InvalidRequest, match="Go package"):
        go.render(compile_schema(SCHEMA), package=package)


@pytest.mark.parametrize("module", ["", "example.com/a b", 'a"b', "https://example.com/a", "example.com/a\n"])
def test_invalid_module_path_is_refused(module):
    with pytest.raises(InvalidRequest, match="Go module"):
        go.render(compile_schema(SCHEMA), package="schema", module=module)


@pytest.mark.extended
def test_a_program_can_register_its_own_copy_of_the_contract(project):
    files = [each for each in descriptors().file if each.package in {"base.v1", "ringward.v1"}]
    (project / "contract.binpb").write_bytes(FileDescriptorSet(file=files).SerializeToString())
    (project / "main.go").write_text(REGISTRY)
    registered = run("go", "run", ".", cwd=project).stdout.split()
    assert "base/v1/base.proto" in registered
    assert registered == [each.name for each in files]
