"""A recursive descent parser for shell scripts. It follows the POSIX grammar, and adds a few of bash's extensions."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NoReturn

from pykbroker.testing.docker.containers.shell.syntax import (
    AndOr,
    Arithmetic,
    Assignment,
    Background,
    Block,
    Case,
    Command,
    Conditional,
    For,
    Function,
    If,
    Not,
    Parameter,
    Part,
    Pipeline,
    Redirect,
    Redirected,
    Simple,
    Subshell,
    Substitution,
    Test,
    Text,
    While,
    Word,
    literal,
)
from pykbroker.testing.docker.containers.shell.system import Unsupported, quoted

MAX_NESTING = 30
WORD_END = " \t\n;&|()<>"
BOUNDARY = r"(?=[ \t\n;&|()<>]|\Z)"
NAME = r"[A-Za-z_][A-Za-z0-9_]*"

CONTINUED_LINE = r"(?s)(?:[^\\\n]+|\\.?)*+\n?"
BLANKS = re.compile(r"(?:[ \t]+|\\\n|#[^\n]*)*")
CLOSER = re.compile(rf"(?:then|elif|else|fi|do|done|esac|\}}){BOUNDARY}|\)|;;|\Z")
OPENER = re.compile(rf"(?:if|while|until|for|case|\{{|\[\[){BOUNDARY}|\(")
FUNCTION = re.compile(rf"function[ \t]+([\w-]+)(?:[ \t]*\(\))?|({NAME})[ \t]*\([ \t]*\)")
REDIRECT = re.compile(r"([0-9]{1,9})?(<<<|<<-?|>>|>&|<&|>\||<>|>|<)|(&>>?)")
ASSIGNMENT = re.compile(rf"({NAME})(\+?)=(\(?)")
PARAMETER = re.compile(rf"{NAME}|[0-9@*#?!$]")
BRACED_PARAMETER = re.compile(rf"(#(?!\}}))?({NAME}|[0-9]+|[@*#?!$])")
OPERATOR = re.compile(r":?[-=+?]|##?|%%?")


def parse(script: str) -> Command:
    """Parse a whole script.

    Raises:
        Unsupported: The script is malformed, or uses syntax outside the supported subset.
    """
    return _Parser(script.replace("\r\n", "\n")).script()


class _Parser:
    def __init__(self, text: str, depth: int = 0) -> None:
        self._text = text
        self._position = 0
        self._depth = depth
        self._here_documents: list[Redirect] = []  # those whose bodies start at the next line

    def script(self) -> Command:
        body = self._block(may_be_empty=True)
        if self._position < len(self._text):
            self._fail()
        if self._here_documents:
            self._fail("a here-document has no end")
        return body

    # Reading characters

    def _fail(self, reason: str = "") -> NoReturn:
        rest = self._text[self._position :].partition("\n")[0]
        line = self._text.count("\n", 0, self._position) + 1
        reason = reason or (f"unsupported syntax at {quoted(rest)}" if rest else "a command is incomplete")
        raise Unsupported(f"line {line} of the shell script: {reason}")

    def _peek(self) -> str:
        return self._text[self._position : self._position + 1]

    def _match(self, pattern: re.Pattern[str] | str) -> re.Match[str] | None:
        """Consume a match at the current position."""
        found = re.compile(pattern).match(self._text, self._position)
        if found:
            self._position = found.end()
        return found

    def _token(self, pattern: re.Pattern[str] | str) -> re.Match[str] | None:
        """Skip spaces and a comment, and then consume a match."""
        self._match(BLANKS)
        return self._match(pattern)

    def _keyword(self, word: str) -> bool:
        return self._token(re.escape(word) + BOUNDARY) is not None

    def _expect(self, word: str) -> None:
        if not (self._token(r"\)") if word == ")" else self._keyword(word)):
            self._fail()

    def _newlines(self) -> bool:
        """Skip empty lines and read pending here-documents. Return whether a line ended."""
        has_ended = False
        while self._token("\n"):
            has_ended = True
            while self._here_documents:
                self._read_here_document(self._here_documents.pop(0))
        return has_ended

    @contextmanager
    def _nested(self) -> Iterator[None]:
        self._depth += 1
        if self._depth > MAX_NESTING:
            self._fail("it is nested too deeply")
        yield
        self._depth -= 1

    # Commands

    def _block(self, may_be_empty: bool = False) -> Command:
        commands: list[Command] = []
        self._newlines()
        while not CLOSER.match(self._text, self._position):
            command = self._and_or()
            separator = self._token("&|;(?!;)")
            commands.append(Background(command) if separator and separator[0] == "&" else command)
            if not self._newlines() and not separator:
                break
        return Block(commands) if commands or may_be_empty else self._fail()

    def _block_until(self, closer: str) -> Command:
        body = self._block()
        self._expect(closer)
        return body

    def _and_or(self) -> Command:
        first, rest = self._pipeline(), []
        while operator := self._token(r"&&|\|\|"):
            self._newlines()
            rest.append((operator[0], self._pipeline()))
        return AndOr(first, rest) if rest else first

    def _pipeline(self) -> Command:
        is_negated = self._keyword("!")
        commands = [self._command()]
        while self._token(r"\|(?!\|)"):
            self._newlines()
            commands.append(self._command())
        pipeline = Pipeline(commands) if len(commands) > 1 else commands[0]
        return Not(pipeline) if is_negated else pipeline

    def _command(self) -> Command:
        with self._nested():
            if function := self._token(FUNCTION):
                self._newlines()
                return Function(function[1] or function[2], self._command())
            opener = self._token(OPENER)
            if opener is None:
                return self._simple()
            body = self._compound(opener[0])
            redirects: list[Redirect] = []
            while self._redirect(redirects):
                pass
            return Redirected(body, redirects) if redirects else body

    def _compound(self, opener: str) -> Command:
        match opener:
            case "(":
                return self._subshell()
            case "{":
                return self._block_until("}")
            case "if":
                return self._if()
            case "for":
                return self._for()
            case "case":
                return self._case()
            case "[[":
                return self._conditional()
            case _:  # while or until
                start = self._position
                condition = self._block()
                source = opener + self._text[start : self._position].rstrip("; \n")
                self._expect("do")
                return While(
                    condition if opener == "while" else Not(condition), self._block_until("done"), source
                )

    def _subshell(self) -> Command:
        """Parse the rest of `( )`. As in bash, `((` opens two subshells unless `))` closes it, which is arithmetic."""
        is_doubled = self._text.endswith("((", 0, self._position)
        body = self._block_until(")")
        if is_doubled and self._peek() == ")":
            self._fail("`(( ))` is not supported; use `$(( ))` for arithmetic, or `( ( ) )` for subshells")
        return Subshell(body)

    def _if(self) -> Command:
        condition, then = self._block_until("then"), self._block()
        if self._keyword("elif"):
            with self._nested():
                return If(condition, then, self._if())
        otherwise = self._block() if self._keyword("else") else Block([])
        self._expect("fi")
        return If(condition, then, otherwise)

    def _for(self) -> Command:
        name = self._token(NAME + BOUNDARY) or self._fail()
        self._newlines()
        words: list[Word] = self._words() if self._keyword("in") else [(Parameter("@", is_quoted=True),)]
        self._token(";")
        self._newlines()
        self._expect("do")
        return For(name[0], words, self._block_until("done"))

    def _case(self) -> Command:
        word, branches = self._word() or self._fail(), []
        self._newlines()
        self._expect("in")
        self._newlines()
        while not self._keyword("esac"):
            self._token(r"\(")
            patterns = [self._word() or self._fail()]
            while self._token(r"\|"):
                patterns.append(self._word() or self._fail())
            self._expect(")")
            branches.append((patterns, self._block(may_be_empty=True)))
            self._token(";;")
            self._newlines()
        return Case(word, branches)

    def _conditional(self) -> Command:
        """Parse the rest of `[[ ]]`, in which `&&` binds more tightly than `||`."""
        alternatives: list[list[Command]] = [[]]
        while True:
            is_negated, words = self._keyword("!"), []
            while not (end := self._token(rf"&&|\|\||\]\]{BOUNDARY}")):
                words.append(self._word() or self._fail())
            operator = literal(words[-2]) or "" if len(words) in (2, 3) else ""
            is_unary = bool(words) and bool(re.fullmatch("-[a-zA-Z]|!", literal(words[0]) or ""))
            if not re.fullmatch(
                {1: "", 2: "-[a-hknopr-xzGLNORS]", 3: "[=!]?=|=~|-(eq|ne|[lg][te])"}.get(len(words), "(?!)"),
                operator,
            ) or is_unary != (len(words) == 2):
                self._fail("this form of `[[ ]]` is not supported")
            alternatives[-1].append(Not(Conditional(words)) if is_negated else Conditional(words))
            if end[0] == "]]":
                break
            if end[0] == "||":
                alternatives.append([])
            self._newlines()
        first, *rest = (AndOr(tests[0], [("&&", each) for each in tests[1:]]) for tests in alternatives)
        return Test(AndOr(first, [("||", each) for each in rest]))

    def _simple(self) -> Command:
        command = Simple([], [], [])
        if CLOSER.match(self._text, self._position):
            self._fail()
        while True:
            if self._redirect(command.redirects):
                continue
            if not command.words and (assignment := self._token(ASSIGNMENT)):
                command.assignments.append(self._assignment(assignment))
            elif word := self._word():
                command.words.append(word)
            else:
                return command if any(command) else self._fail()

    def _assignment(self, start: re.Match[str]) -> Assignment:
        name, appends = start[1], bool(start[2])
        if not start[3]:
            return Assignment(name, self._parts(WORD_END), appends)
        items = self._words()
        while self._newlines():
            items += self._words()
        if any(
            isinstance(each[0], Text) and re.match(r"\[", each[0].text) and not each[0].is_quoted
            for each in items
        ):
            self._fail("indexes in an array assignment are not supported")
        self._expect(")")
        return Assignment(name, (), appends, items)

    def _redirect(self, redirects: list[Redirect]) -> bool:
        if self._token(rf"(?=\{{{NAME}\}}[<>])"):
            self._fail()
        found = self._token(REDIRECT)
        if found is None:
            return False
        operator = (found[2] or found[3]).removeprefix("&").replace(">|", ">")
        descriptor = int(found[1] or (0 if operator[0] == "<" else 1))
        redirects.append(Redirect(descriptor, operator, self._word() or self._fail()))
        if found[3]:
            redirects.append(Redirect(2, ">&", (Text("1"),)))
        if operator in ("<<", "<<-"):
            self._here_documents.append(redirects[-1])
        return True

    def _read_here_document(self, redirect: Redirect) -> None:
        """Replace the redirection's delimiter with the lines up to that delimiter."""
        delimiter = "".join(part.text if isinstance(part, Text) else self._fail() for part in redirect.target)
        expands, lines = literal(redirect.target) is not None, []
        while True:
            if not self._peek():
                self._fail(f"the here-document {quoted(delimiter)} has no end")
            # bash joins continued lines before it removes the tabs and looks for the delimiter.
            line = (self._match(CONTINUED_LINE if expands else r"[^\n]*\n?") or self._fail())[0]
            if expands:
                line = re.sub(r"(\\\\)|\\\n", r"\1", line)
            if redirect.operator == "<<-":
                line = line.lstrip("\t")
            if line.removesuffix("\n") == delimiter:
                break
            lines.append(line)
        if expands:
            redirect.target = _Parser("".join(lines), self._depth)._parts("", is_quoted=True)
        else:
            redirect.target = (Text("".join(lines), is_quoted=True),)

    # Words

    def _words(self) -> list[Word]:
        return [*iter(self._word, ())]

    def _word(self) -> Word:
        """Parse a word. The result is empty if no word follows."""
        self._match(BLANKS)
        return self._parts(WORD_END)

    def _parts(self, ends: str, is_quoted: bool = False) -> Word:
        """Parse up to one of the characters in `ends`.

        Args:
            is_quoted: Whether the text is inside double quotes or a here-document.
        """
        parts: list[Part] = []
        plain = re.compile(rf"""[^\\$`'"{re.escape(ends)}]+|.""", re.DOTALL)
        while (character := self._peek()) and character not in ends:
            if character == "\\":
                parts += self._escape(ends, is_quoted)
            elif character == "$":
                parts.append(self._dollar(is_quoted))
            elif character == "`":
                parts.append(self._backquotes(is_quoted))
            elif character == "'" and not is_quoted:
                found = self._match("'([^']*)'") or self._fail("a quote is not closed")
                parts.append(Text(found[1], is_quoted=True))
            elif character == '"' and ends:
                self._position += 1
                parts += self._parts('"', is_quoted=True) or [Text("", is_quoted=True)]
                _ = self._match('"') or self._fail("a quote is not closed")
            else:
                parts.append(Text((self._match(plain) or self._fail())[0], is_quoted))
        return tuple(parts)

    def _escape(self, ends: str, is_quoted: bool) -> list[Part]:
        escaped = self._text[self._position + 1 : self._position + 2]
        if not escaped or (is_quoted and escaped not in "$`\\\n" + (ends and ends + '"')):
            self._position += 1
            return [Text("\\", is_quoted=True)]
        self._position += 2
        return [] if escaped == "\n" else [Text(escaped, is_quoted=True)]

    def _dollar(self, is_quoted: bool) -> Part:
        self._position += 1
        with self._nested():
            if self._match(r"\(\("):
                expression = self._arithmetic()
                _ = self._match(r"\)") or self._fail()
                return Arithmetic(expression, is_quoted)
            if self._match(r"\("):
                return Substitution(self._block_until(")"), is_quoted)
            if self._match(r"\{"):
                return self._braced_parameter(is_quoted)
        if name := self._match(PARAMETER):
            return Parameter(name[0], is_quoted)
        if self._peek() in ("-", "[") or (self._peek() in ("'", '"') and not is_quoted):
            self._position -= 1
            self._fail()
        return Text("$", is_quoted)

    def _arithmetic(self) -> Word:
        """Parse an expression and the parenthesis that closes it."""
        parts = [*self._parts("()", is_quoted=True)]
        while self._match(r"\("):
            with self._nested():
                parts += [Text("("), *self._arithmetic(), Text(")"), *self._parts("()", is_quoted=True)]
        _ = self._match(r"\)") or self._fail()
        return tuple(parts)

    def _braced_parameter(self, is_quoted: bool) -> Parameter:
        start = self._position - 2
        found = self._match(BRACED_PARAMETER) or self._fail()
        if found[0] == "#" and self._peek() != "}":
            self._fail()
        parameter = Parameter(found[2], is_quoted, "length" if found[1] else "")
        if self._match(r"\["):
            parameter = parameter._replace(subscript=self._parts("]}"))
            _ = self._match(r"\]") or self._fail()
        if not found[1] and (operator := self._match(OPERATOR)):
            is_pattern = operator[0][0] in "#%"  # double quotes around the expansion do not quote a pattern
            operand = self._parts("}", is_quoted and not is_pattern)
            parameter = parameter._replace(operator=operator[0], operand=operand)
        if not self._match(r"\}"):
            self._position = start
            self._fail()
        return parameter

    def _backquotes(self, is_quoted: bool) -> Substitution:
        found = self._match(r"(?s)`((?:\\.|[^`\\])*)`") or self._fail("a backquote is not closed")
        body = re.sub(r'\\([$`\\"])' if is_quoted else r"\\([$`\\])", r"\1", found[1])
        return Substitution(_Parser(body, self._depth + 1).script(), is_quoted)
