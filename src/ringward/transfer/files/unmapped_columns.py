"""Recognizes unmapped columns that may limit access, by a name or a value that suggests a state or a time.

This is a heuristic: a false alarm costs the user an option, and a miss makes a limited grant permanent.
"""

from __future__ import annotations

import re
import shlex

_WORD_BREAK = re.compile(r"[\W_]+|(?<=[a-z])(?=[A-Z])")
_MAX_REMEMBERED = 1000  # harmless values of a column
_PLACEHOLDERS = 3  # a column of serial dates may also have this many other numbers, such as 0 and 99999

_ENDED = (
    r"revoked|cancell?ed|expired|deleted|removed|disabled|suspended|inactive|deactivated|deprovisioned|terminated"
    r"|offboarded|denied|rejected|declined|withdrawn|lapsed|archived|blocked|banned|resigned|unapproved"
)
_OTHER_STATES = (
    r"active|enabled|approved|accepted|confirmed|pending|invited|requested|locked|paused|frozen|closed|ended|retired"
    r"|departed|former|leaver|void|(in)?valid|temporary|on hold|on leave|(in)?aktiv|gesperrt|(in)?actif|(in)?activo"
)

# These patterns match the words of a column's name.
_NAMES_A_STATE = re.compile(
    r"status|(?<!billing )(?<!shipping )(?<!address )\bstate\b|^(is )?(current|live|left|stage|decision)$"
    rf"|\b(is)?({_ENDED}|{_OTHER_STATES}|approval|revocation|cancell?ation|lifecycle|zustand|statut|estado)\b"
).search
_NAMES_A_TIME = re.compile(
    r"\b(off ?boarding|leaving|departure|termination|retirement|deadline|duration|validity|lifetime|cut ?off)\b"
    r"|(?<!front )(?<!back )\b(starts?|starting|begins?|ends?|ending|exit|due|till?|date|(first|last) day)( on)?$"
).search
_MAY_NAME_A_TIME = re.compile(
    r"\b(starts?|begins?|ends?|ending|from|since|thru|through|till?|effective|valid\w*|leaves?|exit|renewal|period"
    r"|term|minutes|hours|days?|weeks|months|years|dates?|time)\b|^to$"
).search
_NAMES_A_PAST_EVENT = re.compile(
    r"((date|time|last|when) ?)*"
    r"((creat|updat|chang)(e|ed|ion)|modified|inserted|added|granted|imported|exported|synced|(of )?birth(day)?"
    r"|last ?((log(ged)?|sign(ed)?) ?[io]n|seen|used|accessed|activity|visit(ed)?|sync))"
    r"( ?(at|on|date|time|timestamp|ts|utc))*|timestamp|commit ?time"
).fullmatch
_NAMES_A_LABEL = re.compile(
    r"(id|\bno|\bnr|number|key|code|phone|mobile|size|bytes|amount|version|name|title|mail|login|url|path|ed by|zone"
    r"|\b(zip|count|rank|salary|price|cost|cent(er|re)|port|badge|ticket|employee|user))$"
).search
_HARMLESS_PHRASE = re.compile(r"\b(approved|accepted|confirmed|invited|requested) by\b|active directory")

# These match values.
_IS_STATE = re.compile(
    rf"(not |no longer )?({_ENDED}|{_OTHER_STATES})|(pending|awaiting) approval|deny|revoke|remove|delete|draft|left"
).fullmatch
_IS_ENDED = re.compile(_ENDED).fullmatch
_HAS_ENDED = re.compile(rf"(\w+ )?({_ENDED})( (by|on|at|in|for|after|since) .*| \w+)?").fullmatch
_JSON_STRING = re.compile(r'"([^"]*)"(\s*:)?')
_EMAIL = re.compile(r"[\w.+'-]+@[\w.-]+").fullmatch
_DIGIT = re.compile(r"\d").search
_NUMBER = re.compile(r"\d+([.,]\d+)?").fullmatch
_MONTH = r"(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}\.?"
_DATE = re.compile(
    r"(?<![a-z\d./-])(\d{4}[-/.]\d\d?[-/.]\d\d?|\d\d?[-/.] ?\d\d?[-/.] ?(\d{4}|\d\d)|\d{8}(?=T\d{4})"
    rf"|\d\d?(st|nd|rd|th|\.)?[ /-]?[^\W\d_]{{3,9}}\.?,?[ /-]?(19|20)\d\d|\d\d?[ /-]?{_MONTH}[ /-]?\d\d"
    rf"|{_MONTH}[ -]\d\d?(st|nd|rd|th)?|{_MONTH} \d{{4}}|(19|20)\d\d-(0\d|1[0-2])|\d{{4}}年\d\d?月)"
    r"((?![a-z\d/-]|\.\d)|(?=T\d)|(?<=月))",
    re.IGNORECASE,
).search
_PARTIAL_TIME = re.compile(
    rf"\d\d?(st|nd|rd|th|\.)?[ /-]?({_MONTH}|mrz|mai|okt|dez)|{_MONTH}[/-]\d{{4}}|\d\d?/(20)?\d\d?|\d\d?\.\d\d?\."
    r"|\d\d?月\d\d?日|Q[1-4][ /-]20\d\d|20\d\d[ -]?(Q[1-4]|W\d\d)|\d\d?:\d\d(:\d\d)?( ?[ap]m)?|PT?\d+[HDWMY]"
    r"|\d{1,3} ?(h|d|(minute|hour|day|week|month|year)s?)|never|-?infinity|today|tomorrow|yesterday|#{4,}"
    r"|(until|next|end of)( the)? (week|month|quarter|year|\w+day)",
    re.IGNORECASE,
).fullmatch
_NUMERIC_DATE = re.compile(r"(19|20)\d\d(0[1-9]|1[0-2])[0-3]\d(\d{6})?|[1-4]\d{9}(\d{3}){0,3}(\.\d+)?").fullmatch
_SERIAL_DATE = re.compile(r"[45]\d{4}([.,]\d+)?").fullmatch  # a spreadsheet's number for a day in 2009 to 2064

# Words that don't change what a column means: ``account_status`` is like ``status``, but ``ban_status`` is not.
_NEUTRAL_WORDS = re.compile(
    r"\b(current (?=stat))?(is|has|status|state|stage|lifecycle|decision|approval|zustand|statut|estado|account|user"
    r"|person|member(ship)?|employ(ee|ment)|worker|staff|hr|contract|access|grant|permission|role|assignment|share"
    r"|relation(ship)?|subject|subscription|licen[cs]e|enroll?ment|record|row|flag)\b"
)
_GRANTING_STATES = "active|enabled|approved|accepted|confirmed|granted|valid|current|live|aktiv|actif|activo"
_GRANTING_VALUES = {  # a pattern for a column's name without its neutral words -> the values that grant access
    "": _GRANTING_STATES,
    f"(is)?({_GRANTING_STATES})": f"true|t|yes|y|1|{_GRANTING_STATES}",
    f"(is)?({_ENDED}|pending|locked|paused|frozen|closed|ended|retired|departed|former|leaver|left|void|invalid"
    "|temporary|on hold|on leave|gesperrt|inaktiv|inactif|inactivo)": "false|f|no|n|0",
    "(ends?|exit|off ?boarding|leaving|departure|termination|last day)( date| on)?": "never|infinity",
}


class UnmappedColumn:
    """Examines the values of one column, in the order of their rows."""

    def __init__(self, name: str) -> None:
        words = words_of(name)
        self._is_label = bool(_NAMES_A_LABEL(words)) and "date" not in words.split()
        self._is_past = bool(_NAMES_A_PAST_EVENT(words))
        self._names_a_state = bool(_NAMES_A_STATE(_HARMLESS_PHRASE.sub("", words)))
        self._names_a_time = bool(_NAMES_A_TIME(words))
        self._may_name_a_time = bool(_MAY_NAME_A_TIME(words))
        self._harmless = {"", "null", "NULL", "{}", "[]"}
        self._numbers: set[str] = set()
        rest = _NEUTRAL_WORDS.sub("", words).strip()
        known = (values for pattern, values in _GRANTING_VALUES.items() if words and re.fullmatch(pattern, rest))
        self._granting = {value for values in known for value in values.split("|")}

    def grants(self, cell: str) -> bool:
        """Return whether a cell is known not to limit its row, as ``status=active`` and ``archived=false`` are."""
        return cell.strip().lower() in self._granting

    def limit_in(self, cell: str) -> str:
        """Return ``dates`` or ``states`` if a cell may limit its row, and otherwise an empty string."""
        if cell in self._harmless:
            return ""
        if not self._is_past and self._is_time(cell):
            return "dates"
        if self._names_a_state or self._is_state(cell):
            return "states"
        if len(self._harmless) < _MAX_REMEMBERED:
            self._harmless.add(cell)
        return ""

    def _is_time(self, cell: str) -> bool:
        if not self._is_label:
            if self._names_a_time or _PARTIAL_TIME(cell) or _NUMERIC_DATE(cell):
                return True
            # A serial date looks like any five-digit number. Once the column has shown more than a few other numbers,
            # it is taken as numeric.
            if len(self._numbers) <= _PLACEHOLDERS and _NUMBER(cell):
                if _SERIAL_DATE(cell):
                    return True
                self._numbers.add(cell)
        if not _DIGIT(cell) or _EMAIL(cell):
            return False
        return (self._may_name_a_time and not self._is_label) or bool(not cell.isdecimal() and _DATE(cell))

    def _is_state(self, cell: str) -> bool:
        if cell[0] in "{[":
            # In JSON, judge keys like the names of columns, and strings like values.
            strings = _JSON_STRING.findall(cell)
            if strings:
                return any((_names_a_limit if is_key else _IS_STATE)(words_of(text)) for text, is_key in strings)
        if self._is_label or cell[0].isdecimal():
            return bool(_IS_ENDED(cell.lower()))
        words = words_of(cell)
        return bool(_IS_STATE(words) or _HAS_ENDED(words))


def words_of(text: str) -> str:
    """Return the words of a name in lower case: ``validFrom`` and ``VALID_FROM`` are ``valid from``."""
    return _WORD_BREAK.sub(" ", text).strip().lower()


def describe_unmapped(name: str, *, number: int, cell: str, limit: str) -> str:
    """Return the error for a column, with the options that resolve it.

    Args:
        number: The column's number from 1, which is suggested if its name cannot be used in an option.
        limit: The result of ``UnmappedColumn.limit_in`` for the cell.
    """
    reference = name if name and "=" not in name and not name.endswith("!") else str(number)
    column = shlex.quote(reference)
    if limit == "dates":
        options = {
            f"--end-column {column}": "if access ends then, and empty means never",
            f"--start-column {column}": "if access starts then, and empty means at once",
            f"--where {column}!= --start-column {column}": "if access starts then, and empty means no access",
            f"--where {column}=": "to import only the rows where it is empty",
        }
    else:
        options = {
            f"--where {column}=VALUE": "to import only the rows with that value",
            "--row TEMPLATE": f"to store it as {{{reference}}}, which limits access only if the schema tests it",
        }
    options[f"--ignore-column {shlex.quote(name)}"] = "to import all rows, as permanent unless another column ends them"
    width = max(map(len, options))
    found = f"holds {limit}, such as {cell[:100]!r}, which may limit access"
    if not limit:
        found = f"is not mapped (its value is {cell[:100]!r}), which --strict refuses"
    lines = (f"  {option:{width}}  {effect}" for option, effect in options.items())
    return "\n".join([f"column {name!r} {found}; pass one of:", *lines])


def _names_a_limit(words: str) -> bool:
    return bool(_NAMES_A_STATE(_HARMLESS_PHRASE.sub("", words)) or _NAMES_A_TIME(words))
