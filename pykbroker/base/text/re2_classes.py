r"""The character classes of RE2/J's regular expressions.

A named class, such as `[:alpha:]` or `\p{Lu}`, is not expanded to ranges, because building Unicode's tables would block
the event loop. Instead, `names_of` lists the classes that one character belongs to.
"""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache
from typing import NamedTuple

from pykbroker.base.text import character_sets as sets
from pykbroker.base.text.character_sets import Ranges

POSIX_CLASSES = {f"[:{name.lower()}:]": ranges for name, ranges in sets.POSIX.items() if name != "L1"}
POSIX_CLASSES["[:word:]"] = sets.PREDEFINED_CLASSES["w"]
PERL_CLASSES = {r"\d": sets.DIGIT, r"\s": sets.chars(" \t\n\f\r"), r"\w": sets.PREDEFINED_CLASSES["w"]}
ASCII_CLASSES = POSIX_CLASSES | PERL_CLASSES

# The scripts of Unicode 6.0, which RE2/J uses.
SCRIPT_NAMES = """
Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid Canadian_Aboriginal Carian Cham
Cherokee Common Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic
Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi
Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Lao Latin Lepcha Limbu Linear_B Lisu Lycian
Lydian Malayalam Mandaic Meetei_Mayek Mongolian Myanmar New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic Old_Persian
Old_South_Arabian Old_Turkic Oriya Phags_Pa Phoenician Rejang Runic Samaritan Saurashtra Shavian Sinhala Sundanese
Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Unknown Vai
Yi
"""
SCRIPTS = frozenset(SCRIPT_NAMES.split())
SCRIPT_BY_NAME_PREFIX = {script.upper().replace("_", " "): script for script in SCRIPTS} | {
    "CANADIAN": "Canadian_Aboriginal",
    "CJK COMPATIBILITY": "Han",
    "CJK UNIFIED": "Han",
    "COMBINING": "Inherited",
    "EGYPTIAN": "Egyptian_Hieroglyphs",
}
UNASSIGNED = "Cn"
UNICODE_CLASSES = SCRIPTS.union(sets.CATEGORIES, sets.SUBCATEGORIES, ["Any"]) - {UNASSIGNED}

# The case variants that neither `lower` nor `upper` returns, such as the Kelvin sign for "k".
RARE_CASE_VARIANTS = (
    "\xb5\u017f\u0345\u03c2\u03d0\u03d1\u03d5\u03d6\u03f0\u03f1\u03f4\u03f5"  # Latin and Greek
    "\u1e9b\u1e9e\u1fbe\u2126\u212a\u212b"  # their extensions, and the signs of units
)


class CharacterClass(NamedTuple):
    r"""A set of characters, such as `[^a-f\d\PL]`.

    Attributes:
        names: The named classes that it includes.
        negated_names: The named classes whose complements it includes.
    """

    ranges: Ranges = ()
    names: frozenset[str] = frozenset()
    negated_names: frozenset[str] = frozenset()
    is_negated: bool = False
    ignores_case: bool = False

    def includes(self, character: str) -> bool:
        variants = case_variants(character) if self.ignores_case else character
        is_listed = any(sets.contains(self.ranges, ord(variant)) for variant in variants)
        if not is_listed and (self.names or self.negated_names):
            names = frozenset[str]().union(*map(names_of, variants))
            is_listed = bool(self.names & names or self.negated_names - names)
        return is_listed != self.is_negated


@lru_cache(maxsize=1024)
def case_variants(character: str) -> str:
    """Return the character in each of its cases."""
    folded = character.casefold()
    candidates = {character, character.lower(), character.upper(), character.title(), *RARE_CASE_VARIANTS}
    candidates |= {folded, folded.upper()}
    return "".join(each for each in candidates if len(each) == 1 and each.casefold() == folded)


@lru_cache(maxsize=1024)
def names_of(character: str) -> frozenset[str]:
    """Return the named classes that include the character."""
    names = {name for name, ranges in ASCII_CLASSES.items() if sets.contains(ranges, ord(character))}
    names |= {"Any", script_of(character)}
    category = unicodedata.category(character)
    if category != UNASSIGNED:
        names |= {category, category[0]}
    return frozenset(names)


def script_of(character: str) -> str:
    """Return the script that the character's Unicode name begins with, because Python has no table of scripts.

    That is exact for ASCII, and therefore for topic names. docs/reference/all-differences.md describes the exceptions.
    """
    if unicodedata.category(character) in (UNASSIGNED, "Co", "Cs"):
        return "Unknown"
    if character.isalpha():
        # A variant, such as a fullwidth letter, has the script of the plain one.
        character = unicodedata.normalize("NFKC", character)[0]
    words = re.split("[ -]", unicodedata.name(character, ""))
    for count in (1, 2, 3):
        if script := SCRIPT_BY_NAME_PREFIX.get(" ".join(words[:count])):
            return script
    return "Common"
